;; Reads lines of "LEVEL KIND PATH", and prints the verdict of Elle or Knossos for each.

;; Plots, generators, metrics and queues are unused, so their libraries are stubs whose functions throw.
(doseq [[library names] '{rhizome.dot              [graph->dot]
                          rhizome.viz              [dot->image dot->svg save-image view-image]
                          hiccup.core              [html]
                          jepsen.random            [long double zipf nth]
                          multiset.core            [multiset]
                          interval-metrics.core    []
                          interval-metrics.measure []
                          unilog.config            []}]
  (create-ns library)
  (run! (partial intern library) names)
  (dosync (alter @#'clojure.core/*loaded-libs* conj library)))
(intern 'unilog.config 'start-logging! (constantly nil))

(require '[clojure.edn :as edn]
         '[clojure.java.io :as io]
         '[clojure.string :as str]
         '[elle.list-append :as list-append]
         '[elle.rw-register :as rw-register]
         '[jepsen.history :as history]
         '[knossos.model :as model]
         '[knossos.wgl :as wgl])

(defn options
  "Lets Elle infer every version order that the level implies, and search for long enough on a busy machine."
  [level]
  {:consistency-models   [level]
   :cycle-search-timeout 60000
   :wfr-keys?            true
   :sequential-keys?     (contains? #{:strong-session-snapshot-isolation :strong-session-serializable} level)
   :linearizable-keys?   (= level :strict-serializable)})

(defn analysis [level kind events]
  (case kind
    "list-append"  (list-append/check (options level) (history/history events))
    "rw-register"  (rw-register/check (options level) (history/history events))
    "cas-register" (wgl/analysis (model/cas-register) events)))

(doseq [line (line-seq (io/reader *in*))
        :let [[level kind path] (str/split line #" " 3)
              result            (analysis (keyword level) kind (edn/read-string (slurp path)))]]
  (println (case (:valid? result) true "valid", false "violation", :unknown "unknown")))
(System/exit 0)
