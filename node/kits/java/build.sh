#!/bin/sh
# Compiles the node against the dependencies of pom.xml and the jars in lib/: build.sh SOURCES OUTPUT [MAVEN-OPTION…]
# Each of its two steps runs only if its inputs have changed.
set -eu
sources=$1
mkdir -p "$2"
cd "$2"
shift 2

# Succeeds if the step's inputs, on standard input, differ from those of its last success.
is_outdated() {
  cksum >"$1.new"
  ! cmp -s "$1.new" "$1.done" && rm -f "$1.done"
}

if { java -version 2>&1; pwd; echo "$@"; cat "$sources/pom.xml" "$sources"/lib/*.jar 2>/dev/null || true; } | is_outdated jars || [ ! -d jars ]; then
  rm -rf jars classes.jsa node.done
  mkdir jars
  javac --release 25 --version >/dev/null 2>&1 || { echo "This node needs JDK 25 or later, but found $(javac -version 2>&1)." >&2; exit 1; }
  if grep -q '<dependency>' "$sources/pom.xml"; then
    mvn -B --version 2>/dev/null | grep -Eq '^Apache Maven (3\.[1-9][0-9]|[4-9])\.' ||
      { echo "Maven 3.10 or later is needed for the dependencies in pom.xml: https://maven.apache.org" >&2; exit 1; }
    mvn -q -B -f "$sources/pom.xml" "$@" dependency:copy-dependencies -DoutputDirectory="$PWD/jars" >&2
  fi
  for jar in "$sources"/lib/*.jar; do
    [ ! -f "$jar" ] || cp "$jar" jars
  done

  # A class archive makes each start cheaper. It needs one order of the jars, which a wildcard does not have.
  echo 'Class-Path: ' >manifest
  : >classes
  for jar in jars/*.jar; do
    [ -f "$jar" ] || continue
    printf '  %s\n' "${jar#jars/}" | sed 's/\([^ ]\) /\1%20/g' >>manifest
    jar tf "$jar" | sed -n '/^META-INF/d; /^module-info/d; s/\.class$//p' >>classes
  done
  jar cfm jars/class-path.zip manifest
  cat "$(dirname "$(readlink -f "$(command -v java)")")/../lib/classlist" classes >classlist || true
  java -Xshare:dump -XX:SharedClassListFile=classlist -XX:SharedArchiveFile=classes.jsa -cp "$PWD/jars/class-path.zip" >dump.log 2>&1 ||
    echo "the node starts without a class archive: see $PWD/dump.log" >&2
  mv jars.new jars.done
fi

# Only whitewater's own directories are left out: a package may have the same name.
if (cd "$sources" && find -L . \( -path ./results -o -path ./soaks -o -path ./races -o -path ./earlier \) -prune -o -name '*.java' -exec cksum {} +) | sort | is_outdated node || [ ! -f node.jar ]; then
  rm -rf compiled
  javac -XDstringConcat=inline -Xprefer:source -sourcepath "$sources" -cp 'jars/*' -d compiled "$sources/Main.java"
  if (cd compiled && find . -name '*.class') | sed 's|^\./||; s/\.class$//' | grep -Fxf - classes >&2; then
    echo "these classes are also in a jar, which comes first on the class path: put your build of that jar in lib/" >&2
    exit 1
  fi
  jar cfM node.jar -C compiled .
  mv node.new node.done
fi
