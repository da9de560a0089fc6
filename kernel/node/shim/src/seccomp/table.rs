//! Allowed system calls, by purpose. White space separates the names, and an architecture skips those that it lacks.

/// Allowed for every container.
pub const ALLOWED: &[&str] = &[
    // files and directories
    "cachestat chdir close close_range copy_file_range dup dup3 faccessat faccessat2 fadvise64 fallocate fchdir
     fchmod fchmodat fchmodat2 fchown fchownat fcntl fdatasync flock fstat fstatat fstatfs fsync ftruncate getcwd
     getdents64 ioctl linkat listmount lseek mkdirat mknodat name_to_handle_at newfstatat openat openat2 pread64
     preadv preadv2 pwrite64 pwritev pwritev2 read readahead readlinkat readv renameat2 sendfile splice statfs
     statmount statx symlinkat sync sync_file_range syncfs tee truncate umask unlinkat utimensat vmsplice write
     writev",
    // extended attributes
    "fgetxattr flistxattr fremovexattr fsetxattr getxattr getxattrat lgetxattr listxattr listxattrat llistxattr
     lremovexattr lsetxattr removexattr removexattrat setxattr setxattrat",
    // waiting for files
    "epoll_create1 epoll_ctl epoll_pwait epoll_pwait2 eventfd2 fanotify_mark inotify_add_watch inotify_init1
     inotify_rm_watch io_cancel io_destroy io_getevents io_pgetevents io_setup io_submit ioprio_get ioprio_set
     pipe2 ppoll pselect6 signalfd4",
    // memory
    "brk madvise map_shadow_stack membarrier memfd_create memfd_secret mincore mlock mlock2 mlockall mmap mprotect
     mremap mseal msync munlock munlockall munmap pkey_alloc pkey_free pkey_mprotect process_mrelease
     remap_file_pages",
    // processes, users and signals
    "capget capset execve execveat exit exit_group futex futex_requeue futex_wait futex_waitv futex_wake
     get_robust_list getcpu getegid geteuid getgid getgroups getitimer getpgid getpid getppid getpriority getresgid
     getresuid getrusage getsid gettid getuid kill landlock_add_rule landlock_create_ruleset landlock_restrict_self
     pidfd_open pidfd_send_signal prctl prlimit64 process_vm_readv process_vm_writev ptrace restart_syscall rseq
     rt_sigaction rt_sigpending rt_sigprocmask rt_sigqueueinfo rt_sigreturn rt_sigsuspend rt_sigtimedwait
     rt_tgsigqueueinfo sched_get_priority_max sched_get_priority_min sched_getaffinity sched_getattr sched_getparam
     sched_getscheduler sched_rr_get_interval sched_setaffinity sched_setattr sched_setparam sched_setscheduler
     sched_yield seccomp set_robust_list set_tid_address setfsgid setfsuid setgid setgroups setitimer setpgid
     setpriority setregid setresgid setresuid setreuid setsid setuid sigaltstack tgkill tkill uretprobe wait4
     waitid",
    // time
    "adjtimex clock_adjtime clock_getres clock_gettime clock_nanosleep gettimeofday nanosleep timer_create
     timer_delete timer_getoverrun timer_gettime timer_settime timerfd_create timerfd_gettime timerfd_settime times",
    // sockets
    "accept accept4 bind connect getpeername getsockname getsockopt listen recvfrom recvmmsg recvmsg sendmmsg
     sendmsg sendto setsockopt shutdown socketpair",
    // inter-process communication
    "mq_getsetattr mq_notify mq_open mq_timedreceive mq_timedsend mq_unlink msgctl msgget msgrcv msgsnd semctl
     semget semop semtimedop shmat shmctl shmdt shmget",
    // the system
    "getrandom sysinfo uname",
    // older variants and calls of x86
    "access alarm arch_prctl chmod chown creat dup2 epoll_create epoll_ctl_old epoll_wait epoll_wait_old eventfd
     fork futimesat get_thread_area getdents getpgrp getrlimit inotify_init lchown link lstat mkdir mknod
     modify_ldt open pause pipe poll readlink rename renameat rmdir select set_thread_area setrlimit signalfd stat
     symlink time unlink utime utimes vfork",
    // variants for 32-bit programs
    "_llseek _newselect arm_fadvise64_64 arm_sync_file_range breakpoint cacheflush chown32 clock_adjtime64
     clock_getres_time64 clock_gettime64 clock_nanosleep_time64 fadvise64_64 fchown32 fcntl64 fstat64 fstatat64
     fstatfs64 ftruncate64 futex_time64 getegid32 geteuid32 getgid32 getgroups32 getresgid32 getresuid32 getuid32
     io_pgetevents_time64 ipc lchown32 lstat64 mmap2 mq_timedreceive_time64 mq_timedsend_time64 ppoll_time64
     pselect6_time64 recv recvmmsg_time64 rt_sigtimedwait_time64 sched_rr_get_interval_time64 semtimedop_time64
     send sendfile64 set_tls setfsgid32 setfsuid32 setgid32 setgroups32 setregid32 setresgid32 setresuid32
     setreuid32 setuid32 sigprocmask sigreturn socketcall stat64 statfs64 timer_gettime64 timer_settime64
     timerfd_gettime64 timerfd_settime64 truncate64 ugetrlimit utimensat_time64 waitpid",
];

/// Additional calls by capability number.
#[rustfmt::skip]
pub const WITH_CAPABILITY: &[(u32, &str)] = &[
    // CAP_DAC_READ_SEARCH
    (2, "open_by_handle_at"),
    // CAP_SYS_MODULE
    (16, "delete_module finit_module init_module"),
    // CAP_SYS_RAWIO
    (17, "ioperm iopl"),
    // CAP_SYS_CHROOT
    (18, "chroot"),
    // CAP_SYS_PTRACE
    (19, "kcmp pidfd_getfd process_madvise"),
    // CAP_SYS_PACCT
    (20, "acct"),
    // CAP_SYS_ADMIN
    (21, "bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie lsm_get_self_attr
          lsm_list_modules lsm_set_self_attr mount mount_setattr move_mount open_tree perf_event_open quotactl
          quotactl_fd setdomainname sethostname setns syslog umount umount2 unshare"),
    // CAP_SYS_BOOT
    (22, "reboot"),
    // CAP_SYS_NICE
    (23, "get_mempolicy mbind set_mempolicy set_mempolicy_home_node"),
    // CAP_SYS_TIME
    (25, "clock_settime clock_settime64 settimeofday stime"),
    // CAP_SYS_TTY_CONFIG
    (26, "vhangup"),
    // CAP_SYSLOG
    (34, "syslog"),
    // CAP_PERFMON
    (38, "perf_event_open"),
    // CAP_BPF
    (39, "bpf"),
];
