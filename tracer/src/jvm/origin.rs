//! Tells the product's classes from those of the JDK and of common libraries, by their names alone.

const JDK: &str = "java javax jdk sun com/sun scala kotlin kotlinx groovy clojure";
const LIBRARIES: &str = "akka ch/qos com/alipay/hessian com/alipay/remoting com/alipay/sofa/common \
    com/amazonaws com/caucho com/codahale com/esotericsoftware com/fasterxml com/github/benmanes \
    com/github/luben com/google com/ibm/icu com/lmax com/squareup com/thoughtworks com/typesafe com/yammer \
    com/zaxxer io/dropwizard io/grpc io/micrometer io/netty io/opencensus io/opentelemetry io/perfmark \
    io/prometheus io/reactivex io/swagger io/vertx it/unimi jakarta javassist jline joptsimple lombok \
    net/bytebuddy net/jpountz net/sourceforge okhttp3 okio org/HdrHistogram org/agrona org/antlr \
    org/apache/catalina org/apache/commons org/apache/coyote org/apache/hc org/apache/http org/apache/jute \
    org/apache/kafka/common/message org/apache/log4j org/apache/logging org/apache/lucene org/apache/thrift \
    org/apache/tomcat org/apache/yetus org/aspectj org/bouncycastle org/checkerframework org/codehaus \
    org/eclipse/collections org/eclipse/jetty org/fusesource org/glassfish org/hibernate org/jboss \
    org/jctools org/jetbrains org/jline org/joda org/jose4j org/json org/junit org/objectweb org/objenesis \
    org/pcollections org/reactivestreams org/reflections org/rocksdb org/slf4j org/springframework org/w3c \
    org/xerial org/xml org/yaml picocli reactor software/amazon";
/// Packages of generated code, and of libraries that the product has relocated.
const BORROWED: [&str; 8] =
    ["generated", "proto", "protobuf", "relocated", "repackaged", "shade", "shaded", "thirdparty"];

/// Parts of the file names of these libraries' native code. They extract it under random names.
const NATIVE: &str =
    "rocksdbjni leveldbjni netty snappy zstd-jni lz4-java jansi jna jffi conscrypt";

fn is_below(packages: &str, class: &str) -> bool {
    let is_parent = |it| class.strip_prefix(it).is_some_and(|rest| rest.starts_with('/'));
    packages.split_ascii_whitespace().any(is_parent)
}

/// Whether a class, with dots or slashes in its name, is of the JDK or of a language's runtime.
pub fn is_of_jdk(class: &str) -> bool {
    is_below(JDK, &class.replace('.', "/"))
}

/// Whether a class, with dots or slashes in its name, is the product's.
pub fn is_own_class(class: &str) -> bool {
    let class = class.replace('.', "/");
    let is_borrowed = class.rsplit('/').skip(1).any(|it| BORROWED.contains(&it));
    !is_borrowed && !is_below(JDK, &class) && !is_below(LIBRARIES, &class)
}

/// Whether a file is the JNI part of a common library.
pub(crate) fn is_common_jni(file_name: &str) -> bool {
    NATIVE.split(' ').any(|it| file_name.contains(it))
}

/// The name of a site that is written as in a stack trace, such as `a.b.Class.method+lock.1`.
pub fn site_name(dotted: &str) -> Option<String> {
    let (function, position) = dotted.split_at(dotted.find('+').unwrap_or(dotted.len()));
    let (class, method) = function.split_once("::").or(function.rsplit_once('.'))?;
    Some(format!("{}::{method}{position}", class.replace('.', "/")))
}

/// The methods that get sites.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    only: Vec<String>,
    include: Vec<String>,
    exclude: Vec<String>,
}

impl Selection {
    /// The prefixes have the meaning of those of a `Scope`. Packages may have dots or slashes.
    pub fn new(only: &[String], include: &[String], exclude: &[String]) -> Selection {
        let [only, include, exclude] = [only, include, exclude].map(|prefixes| {
            Vec::from_iter(prefixes.iter().map(|it| it.trim_end_matches(".java").replace('.', "/")))
        });
        Selection { only, include, exclude }
    }

    /// Whether some method of a class may be selected.
    pub(super) fn may_select(&self, class: &str) -> bool {
        let overlaps = |it: &String| class.starts_with(it) || it.starts_with(&format!("{class}::"));
        let is_wanted = self.only.is_empty() && is_own_class(class)
            || self.only.iter().chain(&self.include).any(overlaps);
        is_wanted && !self.exclude.iter().any(|it| class.starts_with(it))
    }

    /// Whether `CLASS::METHOD` is selected. `is_own` is the default.
    pub(super) fn selects(&self, function: &str, is_own: bool) -> bool {
        let matches = |it: &String| function.starts_with(it);
        let is_wanted =
            self.only.is_empty() && is_own || self.only.iter().chain(&self.include).any(matches);
        is_wanted && !self.exclude.iter().any(matches)
    }
}
