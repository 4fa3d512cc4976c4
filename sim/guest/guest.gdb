# Lets gdb stop in a guest: see sim/docs/guests.md. The command `guest NAME` chooses the machine
# whose symbols are loaded.
define guest
  with language c -- set $machine = "$arg0"
end
set follow-fork-mode child
set breakpoint pending on
set confirm off
# The simulator gets system calls, `rdtsc`, `cpuid`, single steps and its timer as signals.
handle SIGSYS SIGSEGV SIGTRAP SIGVTALRM nostop noprint pass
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
