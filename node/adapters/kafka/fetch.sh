#!/bin/sh
# Downloads Kafka from Maven Central into ./jars: fetch.sh VERSION
set -eu
sh "$(dirname "$0")/maven.sh" "org.apache.kafka:kafka_2.13:$1" org.slf4j:slf4j-simple:1.7.36

# A class data sharing archive halves the CPU time of a start. The JVM also runs without it.
python3 - >classes <<'PYTHON'
import glob, zipfile
for prefix in "kafka", "scala", "metrics", "jackson-core", "jackson-databind", "slf4j":
    for jar in glob.glob(f"jars/{prefix}*.jar"):
        for name in zipfile.ZipFile(jar).namelist():
            if name.endswith(".class") and not name.startswith("META-INF"):
                print(name.removesuffix(".class"))
PYTHON
jdk_classes=$(dirname "$(readlink -f "$(command -v java)")")/../lib/classlist
[ ! -f "$jdk_classes" ] || cat "$jdk_classes" >>classes
if java -Xshare:dump -XX:SharedClassListFile=classes -XX:SharedArchiveFile=new.jsa -cp "$PWD/jars/*" >dump.log 2>&1; then
  mv -f new.jsa classes.jsa
fi
