#!/bin/sh
# Fetches jgroups-raft at version $1, and compiles the server and the Java kit's helper into ./jars.
set -eu
here=$(dirname "$0")
sh "$here/../../../node/adapters/maven.sh" "org.jgroups:jgroups-raft:$1"
javac -XDstringConcat=inline -cp 'jars/*' -d compiled "$here"/*.java "$here"/../../../node/kits/java/whitewater/*.java
jar cf jars/kv.jar -C compiled .
