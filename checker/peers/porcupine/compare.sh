#!/bin/sh
# Times Porcupine and this checker on generated histories, and prints a table
# with the targets for this checker. Needs cargo and Go, and 3 GB in the
# temporary directory for the last row.
#
# Usage: compare.sh [SECONDS [DIRECTORY]]
#
# Each client invokes its next operation as soon as the last one completes. Both
# checkers get the same file. Times exclude reading it, and are the lesser of
# wall-clock and CPU time, so that load on the machine affects neither side.
#
# SECONDS is Porcupine's time limit per history (60); the faster of its two
# interfaces counts. Checks under a second run five times, and the fastest
# counts. Memory is the peak growth after loading the history. Porcupine may use
# 80% of the free memory, and is undecided if it needs more.
#
# DIRECTORY holds histories with known verdicts, named by an INDEX.tsv with the
# columns file, model, init, operations, verdict; the sum of the times of both
# is printed. Without one that row is left out.
#
# ROWS, from the environment, chooses rows by a pattern of their titles.
set -eu

seconds=${1:-60}
directory=${2:-}
rows=${ROWS:-*}
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

(cd "$here" && go build -o "$work/porcupine" .)
cargo build --quiet --release --manifest-path "$here/../../Cargo.toml" --example peers
target=${CARGO_TARGET_DIR:-"$here/../../../target"}/release
free=$(awk '$1 == "MemAvailable:" { print int($2 * 4 / 5) }' /proc/meminfo)

# wanted TITLE: whether a row was asked for
wanted() {
    # shellcheck disable=SC2254 # the pattern is meant to be one
    case $1 in $rows) return 0 ;; *) return 1 ;; esac
}

# ours ARGUMENTS...: this checker's answer
ours() {
    fastest "$work/ours" "$target/examples/peers" judge "$@"
}

# theirs ARGUMENTS...: Porcupine's answer; undecided if it runs out of memory
theirs() {
    (ulimit -v "$free" && fastest "$work/theirs" "$work/porcupine" judge "$@") 2> "$work/error" ||
        if grep -q 'out of memory\|cannot allocate' "$work/error"; then
            printf '0\tunknown\t%s\t%s\t0\n' "$seconds" "$free" > "$work/theirs"
        else
            cat "$work/error" >&2
            exit 2
        fi
}

# fastest FILE COMMAND...: runs a checker, five times if it takes less than a
# second, and keeps the fastest result
fastest() {
    answer=$1
    shift
    "$@" > "$answer" || return
    for _ in 2 3 4 5; do
        awk -F '\t' '{ exit !($3 < 1) }' "$answer" || return 0
        "$@" > "$answer.again" || return
        sort -t "$(printf '\t')" -k 3,3g "$answer" "$answer.again" | head -n 1 > "$answer.best"
        mv "$answer.best" "$answer"
    done
}

echo "| history | operations | Porcupine | ours | ratio of time | ratio of memory | asked |"
echo "|---|---|---|---|---|---|---|"

# row TITLE SHAPE OPERATIONS CLIENTS ASKED [alone]
row() {
    wanted "$1" || return 0
    "$target/examples/peers" generate "$2" "$3" "$4" "$work/history.jsonl"
    ours "$work/history.jsonl"
    if [ "${6:-}" = alone ]; then
        printf '0\t-\t0\t0\t0\n' > "$work/theirs"
    else
        theirs "$work/history.jsonl" "$seconds"
    fi
    awk -F '\t' -v title="$1" -v asked="$5" '
        function size(kib) { return kib < 1024 ? sprintf("%d KiB", kib) : sprintf("%.1f MiB", kib / 1024) }
        function told(verdict, time, kib) { return verdict ", " time " s, " size(kib) }
        NR == 1 {
            operations = $1; verdict = $2; time = $3; memory = $4 - $5
            # Memory is measured in whole pages.
            if (memory < 4) memory = 4
            if (match($6, /^[0-9]+ operations/)) shown = " (" substr($6, 1, RLENGTH) " shown)"
            next
        }
        {
            over = $2 == "unknown" ? "> " : ""
            printf "| %s | %d | %s | %s%s | %s | %s | %s |\n", title, operations,
                $2 == "-" ? "-" : told($2, sprintf("%.3f", $3), $4 - $5),
                told(verdict, sprintf("%.4f", time), memory), shown,
                $2 == "-" ? "-" : over sprintf("%.0f", $3 / time),
                $2 == "-" ? "-" : over sprintf("%.0f", ($4 - $5) / memory), asked
            if ($2 != "unknown" && $2 != "-" && $2 != verdict) { print "THE VERDICTS DIFFER"; exit 1 }
        }
    ' "$work/ours" "$work/theirs"
}

row "unique, 5 clients" unique 100000 5 "1,000 times faster, 1/50 of the memory"
row "unique, 20 clients" unique 10000 20 "decided, under 0.02 s"
row "unique, 100 clients" unique 1000000 100 "decided, under 1 s" alone
row "cas, 1 % unknown, 10 clients" cas 20000 10 "200 times faster"
row "cas, 1 % unknown, 10 clients, long" cas 1000000 10 "decided, under 2 s" alone
row "cas, 469 unknown, 10 clients" lost 5000 10 "decided, under 1 s"
row "five values, 10 clients" five 100000 10 "decided, under 10 s"
row "one stale read, 5 clients" stale 100000 5 "at most twice the time of the valid one, 6 operations" alone

# End to end, from the file to the verdict, with the whitewater command.
title="file to verdict, 5 clients"
if wanted "$title"; then
    cargo build --quiet --release --manifest-path "$here/../../../Cargo.toml" --bin whitewater
    operations=${LONG:-10000000}
    "$target/examples/peers" generate unique "$operations" 5 "$work/history.jsonl"
    "$work/porcupine" measure "$work/measured" \
        "$target/whitewater" check "$work/history.jsonl" --model cas-register > "$work/said"
    awk -F '\t' -v title="$title" -v operations="$operations" -v said="$(head -n 1 "$work/said")" '{
        printf "| %s | %d | - | exit code %d, %.2f s of cpu, %.2f s, %.1f MiB: %.0f operations a second and core, %.1f bytes an operation | - | - | 1,000,000 a second and core, 100 bytes |\n",
            title, operations, $1, $2, $3, $4 / 1024, operations / $2, $4 * 1024 / operations
        if ($1 != 0) { print "NOT VALID: " said; exit 1 }
    }' "$work/measured"
    rm "$work/history.jsonl"
fi

title="every history of the directory"
if [ -n "$directory" ] && wanted "$title"; then
    : > "$work/sums"
    tail -n +2 "$directory/INDEX.tsv" | cut -f 1-5 > "$work/index"
    while IFS='	' read -r file model init operations verdict; do
        ours "$directory/$file" "$model" "$init"
        theirs "$directory/$file" "$seconds" "$model" "$init"
        printf '%s\t%s\t%s\t%s\t%s\n' "$verdict" "$(cut -f 2,3 "$work/ours")" \
            "$(cut -f 2,3 "$work/theirs")" "$operations" "$file" >> "$work/sums"
    done < "$work/index"
    awk -F '\t' -v title="$title" '
        $2 != $1 { print "WRONG: " $7 " is " $1 ", ours says " $2; wrong++ }
        $4 != $1 && $4 != "unknown" { print "WRONG: " $7 " is " $1 ", Porcupine says " $4 }
        { ours += $3; theirs += $5; operations += $6; undecided += $4 == "unknown" }
        END {
            printf "| %s | %d | %d of %d undecided, %.3f s | %d of %d right, %.4f s | %.0f | - | all right, less time in all |\n",
                title, operations, undecided, NR, theirs, NR - wrong, NR, ours, theirs / ours
            exit wrong > 0
        }
    ' "$work/sums"
fi
