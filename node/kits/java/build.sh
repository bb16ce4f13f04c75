#!/bin/sh
# Compiles the node against the jars in lib/, and archives their classes, so that each start is cheaper.
set -eu
cd "$1"
rm -rf target/new
javac -XDstringConcat=inline -Xprefer:source -sourcepath . -cp 'lib/*' -d target/new Main.java

# An unchanged jar keeps its modification time, which the archive records.
if ! diff -r target/new target/classes >/dev/null 2>&1; then
  rm -rf target/classes target/classes.jsa
  jar cfM target/node.jar -C target/new .
  mv target/new target/classes
fi

# The archive needs one order of the jars, and that of a wildcard differs in lockstep.
class_path=$1/target/node.jar
for jar in lib/*.jar; do
  [ ! -f "$jar" ] || class_path=$class_path:$1/$jar
done
printf -- '-cp "%s"\n' "$class_path" >target/classpath

if java -Xshare:on -XX:SharedArchiveFile=target/classes.jsa -cp "$class_path" -version >/dev/null 2>&1 &&
  [ -z "$(find lib -newer target/classes.jsa 2>/dev/null)" ]; then
  exit 0
fi

{
  cat "$(dirname "$(readlink -f "$(command -v java)")")/../lib/classlist" || true
  for jar in target/node.jar lib/*.jar; do
    [ ! -f "$jar" ] || jar tf "$jar" | sed -n '/^META-INF/d; s/\.class$//p'
  done
} >target/classlist
java -Xshare:dump -XX:SharedClassListFile=target/classlist -XX:SharedArchiveFile=target/classes.jsa -cp "$class_path" >target/dump.log 2>&1 ||
  echo "the node starts without a class archive: see target/dump.log" >&2
