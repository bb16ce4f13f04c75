#!/bin/sh
# Downloads artifacts and their dependencies from Maven Central into ./jars: maven.sh GROUP:ARTIFACT:VERSION…
# With python3, it also writes the class data sharing archive ./classes.jsa.
set -eu
command -v mvn >/dev/null || { echo "Maven is needed to get $1: https://maven.apache.org" >&2; exit 1; }
cat >pom.xml <<POM
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>whitewater</groupId><artifactId>product</artifactId><version>1</version>
  <dependencies>
$(printf '%s\n' "$@" | while IFS=: read -r group artifact version; do
  echo "    <dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version></dependency>"
done)
  </dependencies>
</project>
POM
rm -rf new
# Some releases bring no logging backend, so the caller names one for all.
mvn -q -B dependency:copy-dependencies -DoutputDirectory=new -DexcludeGroupIds=ch.qos.logback
mv new jars

# A class data sharing archive halves the CPU time of a start. The JVM also runs without it. It needs one order of the jars,
# which a wildcard does not have, so the class path must begin with jars/class-path.zip.
command -v python3 >/dev/null || exit 0
python3 - >classes <<'PYTHON'
import glob, zipfile
with zipfile.ZipFile("jars/class-path.zip", "w") as order:
    names = "".join(f"  {jar.removeprefix('jars/')}\n" for jar in sorted(glob.glob("jars/*.jar")))
    order.writestr(zipfile.ZipInfo("META-INF/MANIFEST.MF"), f"Manifest-Version: 1.0\nClass-Path: \n{names}")
for prefix in "kafka", "zookeeper", "scala", "metrics", "jackson-core", "jackson-databind", "slf4j":
    for jar in glob.glob(f"jars/{prefix}*.jar"):
        for name in zipfile.ZipFile(jar).namelist():
            if name.endswith(".class") and not name.startswith("META-INF"):
                print(name.removesuffix(".class"))
PYTHON
jdk_classes=$(dirname "$(readlink -f "$(command -v java)")")/../lib/classlist
[ ! -f "$jdk_classes" ] || cat "$jdk_classes" >>classes
if java -Xshare:dump -XX:SharedClassListFile=classes -XX:SharedArchiveFile=new.jsa -cp "$PWD/jars/class-path.zip" >dump.log 2>&1; then
  mv -f new.jsa classes.jsa
fi
