# Lets gdb stop in a guest: see sim/docs/guests.md. The command `guest NAME` chooses the machine
# whose symbols are loaded.
define guest
  with language c -- set $machine = "$arg0"
end
set follow-fork-mode child
set breakpoint pending on
set confirm off
# The simulator gets system calls, `rdtsc`, `cpuid` and its timer as signals.
handle SIGSYS SIGSEGV SIGILL SIGVTALRM nostop noprint pass
# It also single-steps guests. The trap flag tells its steps from those of gdb.
catch signal SIGTRAP
with language c -- condition $bpnum ($eflags & 0x100) != 0 && $_siginfo.si_code == 2
commands
  silent
  signal SIGTRAP
end
break starling_guest_mapped
commands
  silent
  set language c
  if $_streq((char *) $rdi, $machine)
    eval "add-symbol-file %s -o %lu", (char *) $rsi, $rdx
  end
  set language auto
  continue
end
