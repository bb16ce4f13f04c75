#!/bin/sh
# Downloads artifacts and their dependencies from Maven Central into ./jars: maven.sh GROUP:ARTIFACT:VERSION…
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
