<!-- build.sh reads only the dependencies, and needs Maven only if there are some. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>whitewater</groupId>
  <artifactId>node</artifactId>
  <version>1</version>

  <dependencies>
  </dependencies>
</project>
