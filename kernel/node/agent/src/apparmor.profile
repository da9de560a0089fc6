# The AppArmor profile of containers. Capabilities, the system call filter and the mounts do most of the confining; this
# profile repeats their protection of the node's kernel. It includes no file of the host.
profile sampan-default flags=(attach_disconnected,mediate_deleted) {
  capability,
  network,
  unix,
  umount,
  deny mount,

  # Programs inherit this profile, so that no profile of the host attaches to them by their paths.
  file,

  # Processes outside need a permission of their own to signal or trace a container.
  signal (receive),
  ptrace (readby, tracedby),
  signal (send) peer=sampan-default,
  ptrace (read, trace) peer=sampan-default,

  deny /proc/{kcore,kmem,mem,sysrq-trigger} rwlkx,
  deny /proc/* w,
  deny /proc/{acpi,asound,bus,driver,fs,irq,scsi,sys}/** w,

  deny /sys/{devices/virtual/powercap,firmware,kernel/security}/** rwlkx,
  deny /sys/{block,bus,class,dev,devices,hypervisor,kernel,module,power}/** wlk,
  deny /sys/fs/{bpf,btrfs,ext4,fuse,pstore,xfs}/** wlk,
}
