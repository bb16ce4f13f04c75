# The rest is the same in every such script.

finish() { # exit-code message
  printf '\n%s\n' "$2"
  echo "$1" >"$work/verdict"
  exit "$1"
}

# Notes why this run cannot stand for the recorded one. Steps in the background use files for that.
stray() { echo "$1" >>"$work/strayed"; }

# Notes something that a correct system may not do. It rules out a pass, but not a reproduction.
doubt() { echo "$1" >>"$work/doubts"; }

begin_fault() { touch "$work/fault.$1" "$work/disturbed"; }

end_fault() { rm -f "$work/fault.$1"; }

has_fault() { compgen -G "$work/fault.*" >/dev/null; }

note_success() { touch "$work/served" && rm -f "$work/unanswered"; }

# Accounts for a failed request that is not the recorded failure. A fault in effect excuses it.
# During a start or a recovery, or if it failed in the run too, a later request must succeed.
excuse() { # whether-it-began-during-a-fault whether-the-run-excuses-it message
  if [ -n "$1" ] || has_fault; then return; fi
  if [ -n "$2" ] || [ -e "$work/disturbed" ] || [ ! -e "$work/served" ]; then
    echo "$3, and no later request has succeeded" >"$work/unanswered"
  else
    doubt "$3"
  fi
}

write() { # path line...
  mkdir -p "$(dirname "$1")"
  printf '%s\n' "${@:2}" >"$1"
}

need() { # name [original-path, which ends with a slash if it is a directory]
  local path
  for path in "$origin/$1" "$(type -P "${1##*/}")" "${2:-}"; do
    [ -f "$path" ] || [[ -d $path && ($path == "${2:-}" || ${2:-} == */) ]] || continue
    echo "using $path"
    [[ ! -e ${2:-} || $path -ef $2 ]] || echo "  in place of the recorded $2"
    mkdir -p "$(dirname "$files/$1")"
    ln -s "$(realpath -s "$path")" "$files/$1"
    return
  done
  finish 2 "SETUP FAILED: put $1, or a link of that name, into the current directory or on PATH"
}

select_node() {
  export node=$1 number=${1#n} ip=${ips[$1]} host=${names[$1]} node_dir=$work/$1
}

# Gives a server its own network namespace, with a route through this one.
add_node() { # node name address port
  nodes+=("$1") names[$1]=$2 ips[$1]=$3 ports[$1]=$4
  mkdir -p "$work/$1/data"
  echo "$3 $1 $2" >>"$work/hosts"
  if [[ $3 == 127.* ]]; then spaces[$1]=1 && return; fi

  unshare --net --uts sleep infinity &
  spaces[$1]=$!
  while [ "/proc/$!/ns/net" -ef /proc/1/ns/net ]; do sleep 0.01; done
  ip link add name "$1" type veth peer name eth0 netns $!
  ip link set dev "$1" up
  ip route add "$3" dev "$1"
  nsenter --target $! --net --uts sh -ec 'hostname "$0"; ip link set lo up; ip link set eth0 up
    ip address add "$1/32" dev eth0; ip route add default via 10.77.0.250 dev eth0 onlink' "$2" "$3"
}

# Replaces this shell by a function in the selected node. Some servers refuse to run as root.
enter() {
  local user=()
  [ "$port" -lt 1024 ] || user=(unshare --map-user=65534 --map-group=65534)
  export -f "${1?}"
  cd "$node_dir" && exec nsenter --target "$space" --net --uts "${user[@]}" bash -ec "$1"
}

start() { # node function [empty]
  stop "$1"
  select_node "$1"
  [ -z "${3:-}" ] || find "$node_dir/data" -mindepth 1 -delete
  export -f "${2?}"
  space=${spaces[$1]} port=${ports[$1]} setsid env --default-signal bash -c "enter $2" >>"$node_dir/log" 2>&1 &
  pids[$1]=$! grace[$1]=0
  end_fault "$1" && end_fault "pause.$1"
}

await_ports() {
  local end=$((SECONDS + 60)) it
  for it in "$@"; do
    until (: <>"/dev/tcp/${ips[$it]}/${ports[$it]}") 2>/dev/null; do
      if ((SECONDS > end)) || ! is_up "$it"; then finish 2 "SETUP FAILED: $it does not listen: $(tail -n 5 "$work/$it/log")"; fi
      sleep 0.1
    done
  done
  last_step=${EPOCHREALTIME//[.,]/}
}

is_up() { [ -n "${pids[$1]:-}" ] && kill -0 "${pids[$1]}" 2>/dev/null; }

signal() { # STOP|CONT node
  [ "$1" != STOP ] || begin_fault "pause.$2"
  if is_up "$2"; then kill "-$1" -- "-${pids[$2]}"; fi
  [ "$1" != CONT ] || end_fault "pause.$2"
}

terminate() { if is_up "$2"; then begin_fault "$2" && kill "-$1" "${pids[$2]}" && grace[$2]=$((SECONDS + 30)); fi; }

stop() {
  while is_up "$1" && ((SECONDS < grace[$1])); do sleep 0.05; done
  look_for_crash
  if is_up "$1"; then
    ((grace[$1] == 0)) || doubt "$1 has not stopped within 30 s of its signal"
    begin_fault "$1"
    { kill -KILL -- "-${pids[$1]}" "${pids[$1]}"; wait "${pids[$1]}"; } 2>/dev/null
    while kill -0 -- "-${pids[$1]}" 2>/dev/null; do sleep 0.02; done
  fi
  pids[$1]=
}

link() { # add|del fault from to
  ip rule "$1" priority $((100 + $2)) from "${ips[$3]}" to "${ips[$4]}" blackhole || stray "a partition failed"
  if [ "$1" = add ]; then begin_fault "link.$2"; else end_fault "link.$2"; fi
}

look_for_crash() {
  local it status
  # A step in the background may have finished the try.
  [ ! -e "$work/verdict" ] || exit
  for it in "${nodes[@]}"; do
    if [ -n "${alarm:-}" ] && grep -saF -m 1 -e "$alarm" "$work/$it/log"; then finish 1 "REPRODUCED: $it has logged this"; fi
    if ((BASH_SUBSHELL)) || [ -z "${pids[$it]:-}" ] || is_up "$it"; then continue; fi

    wait "${pids[$it]}"
    status=$?
    pids[$it]=
    if ((status == 0 || status == 143)); then
      ((grace[$it])) || doubt "$it has exited by itself, with status $status"
      continue
    fi
    tail -n 10 "$work/$it/log"
    if [ -n "${crash:-}" ] && grep -qaF -e "$crash" "$work/$it/log" || [ "$status" = "${crash_status:-}" ]; then
      finish 1 "REPRODUCED: $it has exited with status $status"
    fi
    stray "$it has exited with status $status"
  done
}

# Another failure may have taken the place of the recorded one, without ending its server.
look_for_alarms() {
  local it text died='panicked at |^Exception in thread |^panic: |^fatal error: |: \w+Sanitizer|: runtime error: '
  for it in "${nodes[@]}"; do
    if grep -saE -m 1 -e "$died" "$work/$it/log"; then doubt "$it has logged a fatal error"; fi
    for text in "${alarms[@]}"; do
      if grep -saF -m 1 -e "$text" "$work/$it/log"; then doubt "$it has logged \"$text\""; fi
    done
  done
}

step() { # milliseconds-since-the-last-step title
  local left=$(($1 * 1000 + last_step - ${EPOCHREALTIME//[.,]/}))
  ((left <= 0)) || sleep "${left}e-6"
  last_step=${EPOCHREALTIME//[.,]/}
  look_for_crash
  title=${2%%.*}
  printf '\n%s\n' "$2"
}

# A fixed order gives the recorded replies more often, but hides a race.
wait_if_sequential() { [ "$order" = concurrent ] || wait $!; }

curl() { command curl -sSL --noproxy '*' --fail-with-body "$@"; }

shows() { [ -n "$1" ] && grep -qaP -e "$1" <<<"$reply"$'\n'"exit $status"; }

is_unavailable() { shows "(?i:connection refused)|^curl: \(7\)${unavailable:+|$unavailable}"; }

is_refused() { shows "${refused:-}" || shows "${absent:-}"; }

# Whether a server has answered with an error, where any such error is a regular reply.
is_rejected() { [ -n "${may_refuse:-}" ] && ! is_unavailable && ! shows '^exit 1..|returned error: 5|^curl: \((?!22\))'; }

# Runs `request` for the selected node, and returns whether it succeeded.
attempt() {
  [ -z "${inside:-}" ] || local client_env=()
  export -f request
  reply=$(space=${spaces[$node]} port=${ports[$node]} timeout -k 1 "${limit:-15}" env "${client_env[@]}" bash -c "${inside:+enter} request" 2>&1 </dev/null)
  status=$?
  ((status != 124)) || reply+='(timed out)'
  ((status != 126 && status != 127)) || { stray "a program is missing" && finish 2 "SETUP FAILED: $reply"; }
  if is_unavailable || is_refused; then return 1; fi
  shows "${missing:-}" || { ((status == 0)) && shows "${ok:-.}" && ! shows "${error:-}"; }
}

# Sends `request`, and compares the reply with that of the recorded run. The roles are:
#   any       it need not succeed, but a failure needs an excuse
#   deliver   it must reach a server, which it may crash
#   once      it must succeed
#   until     it is repeated until it succeeds
#   same      its reply must be the recorded one, or else the later replies prove nothing
#   evidence  the recorded reply is the failure
#   outage    the failure is that it never succeeds
send() { # role node recorded-reply [filter...]
  local end=$((SECONDS + patience)) turn=0 result=ok expected=ok limit=15 was_faulty=
  if [ "$1" != outage ] && reply=$3 status=0 is_unavailable; then echo "skipped: it was refused" && return; fi
  [[ $3 != 'FAILED: '* ]] || expected=failed
  [ "$1:$expected" != any:failed ] || limit=2

  select_node "$2"
  if has_fault; then was_faulty=1; fi
  until attempt || { [ "$1" = outage ] && is_refused && ! is_unavailable; }; do
    look_for_crash
    if ((SECONDS > end)) || ! may_repeat "$1" "$expected" "${4:-}"; then result=failed && break; fi
    turn=$((turn + 1))
    # If the failed attempt took effect, other requests can now fall between its two effects.
    if ((BASH_SUBSHELL)) && [[ $order == concurrent && ${4:-} != values ]] && ! is_unavailable; then stray "step $title was sent twice"; fi
    if is_unavailable && [ -z "${pinned:-}" ]; then select_node "${nodes[turn % ${#nodes[@]}]}"; fi
    sleep 0.2
  done
  printf 'recorded: %.2000s\ngot:      %.2000s\n' "$3" "$reply" | tr -d '\000-\010\013-\037'

  printf '%s' "$reply" >"$work/reply$title"
  if [ "$result" = ok ]; then note_success; fi
  observe "$result" "${@:4}"
  if [ "$1" = deliver ] && is_unavailable; then stray "step $title has reached no server"; fi
  case $1:$expected:$result in
    any:*:ok | deliver:*:ok) ;;
    any:failed:*) is_refused || is_rejected || excuse "$was_faulty" 1 "step $title has failed" ;;
    any:* | deliver:*) is_refused || is_rejected || excuse "$was_faulty" '' "step $title has failed" ;;
    outage:*:ok) touch "$work/differs" ;;
    outage:*)
      # A correct server may refuse such a request, as a replica refuses a write.
      if [[ $3 == *timeout* ]] && ! is_unavailable && ! shows '(?i)timed? ?out|deadline'; then stray "step $title has an error, where the run had no reply"; fi
      touch "$work/outage" && conclude
      ;;
    *:ok:failed)
      stray "step $title has failed"
      [ -e "$work/served" ] || finish 2 "SETUP FAILED: no request succeeds"
      ;;
    *:failed:failed)
      if is_refused || [[ $reply == *"${3##*: }"* ]]; then compare "$1" "" ""; else stray "step $title has another error"; fi
      ;;
    same:* | evidence:*) compare "$1" "$(facts_of "$expected" "$3" "${@:4}")" "$(facts_of "$result" "$(extract)" "${@:4}")" ;;
  esac
}

may_repeat() { # role expected filter
  case $1:$2 in
    until:* | outage:*) true ;;
    deliver:*) is_unavailable && [ "$turn" -lt 10 ] ;;
    any:* | *:failed) false ;;
    *) is_unavailable || [ ! -e "$work/served" ] || [ "$3" = values ] ;;
  esac
}

extract() {
  if shows "${missing:-}"; then return; fi
  { [ -n "${value:-}" ] && query "$value" | grep .; } || printf '%s\n' "$reply"
}

# Applies a jq filter to the reply. `field` reads JSON, or else a list of lines.
query() {
  jq -Rrsc 'def field($path; $ignored; $unordered):
    def is_at($p): any(.[]; if type == "string" then . == $p[-1]
      else length == ($p | length) and ([., $p] | transpose | all(.[0] == "#" or .[0] == .[1])) end);
    def line: . as $line | try fromjson catch ($line | (capture("^[ -]*(?<k>[A-Za-z_][\\w .-]{0,60}?) *[:=] ?(?<v>.*)") | {(.k): .v})
      // if test("\t") then split("\t") else . end);
    def kept($p): if $ignored | is_at($p) then null
      elif type == "object" then with_entries(.key as $k | select($ignored | is_at($p + [$k]) | not) | .value |= kept($p + [$k]))
      elif type == "array" then [to_entries[] | "\(.key)" as $k | .value | kept($p + [$k]) | select(. != {})]
        | if $unordered | is_at($p) then sort_by(tojson) else . end
      else . end;
    . as $reply | ([fromjson?] + [$reply | split("\n") | map(select(test("\\S")) | line)])[0] | kept([])
    | reduce $path[] as $k (.; if type == "array" then .[$k | tonumber] elif type == "object" then .[$k] else . end)
    | walk(if type == "object" then to_entries | sort_by(.key) | from_entries else . end) | tojson;
    '"$1" <<<"$reply"
}

save() { export "$2=$(reply=$(<"$work/reply$1") query "$3")"; } # step variable filter

facts_of() { # result reply filter...
  echo "$1"
  [ "$1" = failed ] || "${@:3}" <<<"$2" || stray "the reply of step $title cannot be read"
}

# Prints those of these values that its input has. Without any, the input must say that the key is absent.
values() {
  local text absent='^[^[:alnum:]]*(nil|null|none)?[^[:alnum:]]*$|\(0 rows\)|(not|no key) (found|exist)'
  text=$(cat)
  grep -awoFf <(printf '%s\n' "$@") <<<"$text" | sort -u | grep . || [[ ${text,,} =~ $absent ]]
}

compare() { # role recorded got
  if [ "$2" = "$3" ]; then
    [ "$1" != evidence ] || touch "$work/same"
    return
  fi
  diff <(echo "$2") <(echo "$3")
  [ "$1" = evidence ] || { stray "step $title has another reply" && return; }
  touch "$work/differs"
  [ -n "${register:-}${is_allowed:-}" ] || doubt "step $title has another reply, which this script cannot judge"
}

# Notes the result of a request to a register: the value of a read, or else `ok` or `failed`.
observe() { # result [filter...]
  local seen=ok
  [ -n "${register:-}" ] || return 0
  if is_refused && ! is_unavailable; then
    seen=failed
  elif [ "$1" != ok ]; then
    return
  elif (($# > 1)); then
    seen=$("${@:2}" <<<"$(extract)") || doubt "the reply of step $title cannot be read"
  fi
  echo "$title=${seen//$'\n'/,}" >>"$work/observed.$register"
}

# Accepts what was observed of a register, if it is among these results of one linearization.
allow() { # register step=result...
  grep -sqavxFf <(printf '%s\n' "${@:2}") "$work/observed.$1" || touch "$work/allowed.$1"
}

look_for_contradiction() {
  local it
  for it in "$work"/observed.*; do
    [ ! -e "$it" ] || [ -e "$work/allowed.${it##*.}" ] || doubt "the model does not allow these results of steps: $(paste -sd ' ' "$it")"
  done
}

# A stream, such as a watch, prints into a file until it is closed.
open_stream() {
  export -f request
  setsid env "${client_env[@]}" bash -c request >"$work/stream$1" 2>&1 </dev/null &
  echo $! >"$work/stream$1.pid"
  disown
  sleep 0.3
}

close_stream() {
  sleep 1
  cat "$work/stream$1"
  # If it has ended by itself, only a reply of the server shows that it was open.
  kill -- "-$(<"$work/stream$1.pid")" 2>/dev/null || grep -qa '^{' "$work/stream$1"
}

# Reads a field of a node's state. The second reading has five seconds to agree with the first.
read_field() { # node recorded-value filter
  local field end=$((SECONDS + 5))
  select_node "$1"
  while
    if attempt; then
      field=$(query "$3") || finish 3 "UNDECIDED: the reply of $1 has another form: $reply"
    elif is_rejected; then
      field=refused
    else
      finish 3 "UNDECIDED: $1 cannot be read: $reply"
    fi
    [ "$field" != "${first_field-$field}" ] && ((SECONDS < end))
  do sleep 0.5; done
  printf 'recorded: %s\ngot:      %s\n' "$2" "$field"

  if [ -z "${first_field+set}" ]; then first_field=$field && return; fi
  if [ "$field" = "$first_field" ]; then touch "$work/differs"; else touch "$work/same"; fi
}

conclude() {
  [ -z "${crash:-}${crash_status:-}${alarm:-}" ] || { sleep 3 && touch "$work/differs"; }
  look_for_crash
  printf '\nExpected: %s\nRecorded: %s\n' "$should" "$finding"

  [ -e "$work/served" ] || [ ! -e "$work/outage" ] || finish 2 "SETUP FAILED: no request succeeds"
  [ ! -e "$work/strayed" ] || finish 3 "UNDECIDED: $(head -n 1 "$work/strayed")"
  [ ! -e "$work/outage" ] || finish 1 "REPRODUCED: the last request has not succeeded for $patience s"
  if [ -e "$work/differs" ]; then
    look_for_alarms
    look_for_contradiction
    [ ! -e "$work/unanswered" ] || doubt "$(<"$work/unanswered")"
    [ ! -e "$work/doubts" ] || finish 3 "UNDECIDED: the recorded failure was not seen, but $(head -n 1 "$work/doubts")"
    [ -n "$is_confirmed" ] || finish 3 "UNDECIDED: the recorded failure was not seen, and this script is unconfirmed"
    finish 0 "NOT REPRODUCED: the recorded failure did not recur"
  fi
  [ ! -e "$work/same" ] || finish 1 "REPRODUCED: the replies show the recorded failure"
  finish 3 "UNDECIDED: no reply shows this failure, so read the logs"
}

# All processes live in a PID namespace, which the kernel empties when this script ends.
if [ "${1:-}" != --inside ]; then
  all=$(mktemp -d "$(realpath "${TMPDIR:-/tmp}")/reproduction.XXXXXX") || exit 2
  trap 'kill -KILL $!; exit 130' INT TERM
  verdict=
  for try in $(seq "${TRIES:-5}"); do
    for order in "${orders[@]}"; do
      work=$all/$try-$order
      mkdir "$work" && printf '\nTry %s, with the data and logs in %s\n' "$try" "$work"
      setpriv --pdeathsig KILL unshare --map-root-user --net --uts --ipc --pid --mount-proc --kill-child \
        bash "$0" --inside "$work" "$order" &
      wait

      case $(cat "$work/verdict" 2>/dev/null) in
        0) verdict=${verdict:-0} ;;
        1) exit 1 ;;
        2) exit 2 ;;
        # A later pass does not explain what this try has seen.
        3) verdict=3 ;;
        *) echo "SETUP FAILED: see above; this host may restrict user namespaces" && exit 2 ;;
      esac
    done
  done
  [ "$verdict" = 0 ] || printf '\nUNDECIDED: not every try has passed\n'
  exit "${verdict:-3}"
fi

[ $$ = 1 ] || exit 2
declare -A names ips ports spaces pids grace
nodes=() origin=$PWD title=0 order=$3
export work=$2 files=$2/files PATH=$PATH:/usr/sbin:/sbin
export -f curl close_stream enter write
unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY

set -e
for name in "${secrets[@]}"; do [ -n "${!name:-}" ] || finish 2 "SETUP FAILED: set the variable $name"; done
mkdir "$files"
echo '127.0.0.1 localhost' >"$work/hosts"
mount --bind "$work/hosts" /etc/hosts
ip link set lo up
ip address add 10.77.0.250/32 dev lo
echo 1 >/proc/sys/net/ipv4/ip_forward
prepare
# A killed server would leave its shared memory on the host. A private /dev/shm must hide no file that this script names.
named=$(declare -f prepare steps && find "$0" "$files" -printf '%l\n' -exec realpath {} +) || true
if [[ -d /dev/shm && $named != */dev/shm/* ]]; then mount -t tmpfs shm /dev/shm; fi
PATH=$files:$PATH
cd "$files"
set +e

steps
conclude
