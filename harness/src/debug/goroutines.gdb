define goroutines
  with language c -- whitewater-goroutines
end
document goroutines
Print the stack of every parked goroutine. Running ones are on threads: use "thread apply all bt".
end

# Follows frame pointers, which needs neither Python nor Go's sources.
define whitewater-goroutines
  set $ww_index = 0
  while $ww_index < 'runtime.allglen'
    set $ww_g = 'runtime.allgs'.array[$ww_index++]
    set $ww_status = *(unsigned int *) &$ww_g->atomicstatus & 0xfff
    # _Grunnable, _Gwaiting and _Gpreempted
    if $ww_status == 1 || $ww_status == 4 || $ww_status == 9
      printf "\ngoroutine %d:\n", $ww_g->goid
      set $ww_frame = (unsigned long) $ww_g->sched.bp
      set $ww_depth = 0
      while $ww_frame >= $ww_g->stack.lo && $ww_frame < $ww_g->stack.hi && $ww_depth++ < 100
        printf "  "
        with print symbol-filename on -- output/a *(unsigned long *) ($ww_frame + 8) - 1
        printf "\n"
        set $ww_frame = *(unsigned long *) $ww_frame
      end
    end
  end
end
