# A session is a running tool, between two FIFOs.
declare -A sql_pids sql_inputs sql_outputs sql_failed

# Connects, unless the session is open.
sql_open() { # session node seconds
  local end=$((SECONDS + $3)) input output
  sql_failed[$1]=
  until [ -n "${sql_pids[$1]:-}" ]; do
    mkfifo "$work/in" "$work/out"
    "connect_$2" <"$work/in" >"$work/out" 2>&1 &
    sql_pids[$1]=$!
    disown
    exec {input}>"$work/in" {output}<"$work/out"
    rm "$work/in" "$work/out"
    sql_inputs[$1]=$input sql_outputs[$1]=$output

    sql_send "$1" "${sql_first:-SELECT 1}"
    if sql_receive "$1" $(($3 + 1)); then return; fi
    sql_close "$1"
    ((SECONDS < end)) || return
    sleep 0.2
  done
}

sql_close() {
  [ -n "${sql_pids[$1]:-}" ] || return 0
  local input=${sql_inputs[$1]} output=${sql_outputs[$1]}
  kill "${sql_pids[$1]}" 2>/dev/null
  exec {input}>&- {output}<&-
  sql_pids[$1]=
}

# After an error, the rest of a transaction must not commit.
sql_send() { # session statement
  [ -z "${sql_failed[$1]}" ] || set -- "$1" ROLLBACK
  [ -z "${sql_pids[$1]}" ] || { printf '%s\n' "$2" ';' "$sql_end" >&"${sql_inputs[$1]}"; } 2>/dev/null
}

# Sets `reply`, and returns whether it is no error.
sql_receive() { # session seconds
  local line=
  reply=
  while [ -n "${sql_pids[$1]}" ] && read -r -t "$2" -u "${sql_outputs[$1]}" line && [[ $line != *end_of_reply* ]]; do
    [[ $line =~ ^(NOTICE|DETAIL|HINT|LOCATION): ]] || reply+=${reply:+ }$line
  done
  [[ $line == *end_of_reply* ]] || { reply+=' (no reply)' && sql_close "$1" && return 1; }
  ! [[ $reply =~ ERROR|:\ \ [0-9A-Z]{5}: ]]
}

# Repeats a statement in new sessions, and returns whether it has succeeded in time.
sql_repeat() { # node statement seconds
  local end=$((SECONDS + $3))
  until sql_open own "$1" "$3" && sql_send own "$2" && sql_receive own "$3"; do
    sql_close own
    ((SECONDS < end)) || return
    sleep 0.2
  done
  sql_close own
  note_success
}

sql_until() { sql_repeat "$1" "$2" 60 || finish 2 "SETUP FAILED at $1: $reply; see its log"; }

sql_outage() { if sql_repeat "$1" "$2" "$patience"; then touch "$work/differs"; else touch "$work/outage" && conclude; fi; }

# The roles are those of `send`, and `succeeds` for a read whose rows do not matter. In a cited
# transaction it is `incidental`. The first difference decides, since later replies depend on it.
sql_expect() { # role session recorded-reply
  local conflict='40001|40P01|23505|55P03|ERROR (1020|1062|1205)' seconds=$patience
  local was_rolled_back=${sql_failed[$2]} failed_before= is_allowed=
  [[ $1:$3 != 'any:FAILED: '* ]] || seconds=2
  sql_receive "$2" "$seconds" || { sql_failed[$2]=1 && reply="FAILED: $reply"; }
  [ -z "$3$reply" ] || printf '%s recorded: %.2000s\n%s got:      %.2000s\n' "$2" "$3" "$2" "$reply" | tr -d '\000-\010\013-\037'

  # Every isolation level lets a transaction abort after a conflict.
  [[ $reply != FAILED:* || ! $reply =~ $conflict ]] || is_allowed=1
  [[ $reply == FAILED:* ]] || note_success
  if [ "$1" = any ]; then
    [[ $3 != FAILED:* ]] || failed_before=1
    [[ $reply != FAILED:* || -n $is_allowed$was_rolled_back ]] || excuse '' "$failed_before" "session $2 has an error that is no conflict"
    return 0
  fi

  if [[ $reply == 'FAILED:  (no reply)' ]]; then
    stray "session $2 got no reply; it may be waiting for a lock"
  elif [[ $reply == FAILED:* && ! $reply =~ $conflict ]]; then
    stray "session $2 has an error that is no conflict"
  elif [[ $reply == "$3" || ($reply == FAILED:* && $3 == FAILED:*) ]]; then
    compare "$1" "" "" && return
  elif [[ $1 =~ succeeds|incidental && $reply$3 != *FAILED:* ]]; then
    return
  else
    compare "${1/incidental/evidence}" "$3" "$reply" >/dev/null
  fi
  conclude
}

