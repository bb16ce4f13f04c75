#!/bin/sh
# Gets the programs of a version of ZooKeeper from Maven Central: fetch.sh VERSION. It is called in the folder
# where they are to lie.
set -eu
command -v mvn >/dev/null || { echo "Maven is needed to get ZooKeeper: https://maven.apache.org" >&2; exit 1; }
cat >pom.xml <<POM
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>whitewater</groupId><artifactId>zookeeper</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId><version>$1</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-api</artifactId><version>2.0.13</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>2.0.13</version></dependency>
    <dependency><groupId>io.dropwizard.metrics</groupId><artifactId>metrics-core</artifactId><version>4.1.12.1</version></dependency>
    <dependency><groupId>org.xerial.snappy</groupId><artifactId>snappy-java</artifactId><version>1.1.10.5</version></dependency>
  </dependencies>
</project>
POM
rm -rf new
# Some releases bring no logging backend, so all get the same one.
mvn -q -B dependency:copy-dependencies -DoutputDirectory=new -DexcludeGroupIds=ch.qos.logback
mv new jars
