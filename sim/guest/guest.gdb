# Lets gdb stop in a guest: see sim/docs/guests.md. The command `guest NAME` chooses the machine
# whose symbols are loaded.
define guest
  with language c -- set $machine = "$arg0"
end
set follow-fork-mode child
set breakpoint pending on
set confirm off
# libthread_db takes the thread pointer of a guest for one of the host's glibc, and fails.
set libthread-db-search-path /dev/null
# The simulator gets system calls, `rdtsc`, `cpuid` and its timer as signals.
handle SIGSYS SIGSEGV SIGILL SIGVTALRM nostop noprint pass
# It also single-steps guests. The trap flag tells its steps from those of gdb.
catch signal SIGTRAP
with language c -- condition $bpnum ($eflags & 0x100) != 0 && $_siginfo.si_code == 2
commands
  silent
  signal SIGTRAP
end
# `thread apply 1 -s` ignores errors: the host lacks the files that a run has written.
break *starling_guest_mapped
commands
  silent
  set language c
  if $_streq((char *) $rdi, $machine)
    eval "pipe thread apply 1 -s add-symbol-file \"%s\" -o %lu | cat >/dev/null", (char *) $rsi, $rdx
  end
  set language auto
  continue
end
break *starling_guest_unmapped
commands
  silent
  set language c
  if $_streq((char *) $rdi, $machine)
    eval "thread apply 1 -q -s remove-symbol-file -a %lu", $rsi
    # That may have been its separate debug file. Only fixed addresses can have another user.
    if $rsi >> 32
      eval "thread apply 1 -q -s remove-symbol-file -a %lu", $rsi
    end
  end
  set language auto
  continue
end
# A thread has failed the run. gdb gets its registers, and the symbols of its process alone.
break *starling_guest_failed
commands
  silent
  set language c
  set $title = (char *) $rdi
  set $saved = (unsigned long *) $rsi
  set $file = (unsigned long *) $rdx
  disable breakpoints
  symbol-file
  while $file[0] != 0
    eval "pipe thread apply 1 -s add-symbol-file \"%s\" -o %lu | cat >/dev/null", (char *) $file[0], $file[1]
    set $file += 2
  end
  set $r8 = $saved[0]
  set $r9 = $saved[1]
  set $r10 = $saved[2]
  set $r11 = $saved[3]
  set $r12 = $saved[4]
  set $r13 = $saved[5]
  set $r14 = $saved[6]
  set $r15 = $saved[7]
  set $rdi = $saved[8]
  set $rsi = $saved[9]
  set $rbp = $saved[10]
  set $rbx = $saved[11]
  set $rdx = $saved[12]
  set $rax = $saved[13]
  set $rcx = $saved[14]
  set $rsp = $saved[15]
  set $rip = $saved[16]
  printf "\n%s has failed here. As with a core file, it cannot go on.\n", $title
  set language auto
  backtrace 20
end
