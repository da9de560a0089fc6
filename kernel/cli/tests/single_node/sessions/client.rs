//! A running `sampan` command with which a test converses, on a terminal or without one.
use harness::{cluster::Cluster, test_server::sampan};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open},
    pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt},
    termios::{LocalModes, Winsize, tcgetattr, tcsetwinsize},
};
use std::{
    fs::{self, File},
    io::{Read, Write},
    os::fd::{AsFd, OwnedFd},
    process::{Child, Stdio},
};

pub struct Client {
    child: Child,
    /// The terminal's master, or stdout.
    stream: File,
    /// Output after the last expected text.
    unread: String,
}

impl Client {
    /// Starts a command on a terminal of 24 rows and 80 columns.
    pub fn on_terminal(cluster: &Cluster, args: &str) -> Self {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let master = openpt(flags).unwrap();
        unlockpt(&master).unwrap();
        set_size(&master, 24, 80);
        let terminal = || ioctl_tiocgptpeer(&master, flags).unwrap();
        let mut command = sampan(cluster.dir.path());
        command
            .args(args.split(' '))
            .stdin(terminal())
            .stdout(terminal())
            .stderr(terminal());
        Client::new(command.spawn().unwrap(), master)
    }

    pub fn with_endless_input(cluster: &Cluster, args: &[&str]) -> Self {
        let (reader, writer) = std::io::pipe().unwrap();
        let mut command = sampan(cluster.dir.path());
        command
            .args(args)
            .stdin(File::open("/dev/zero").unwrap())
            .stdout(writer);
        Client::new(command.spawn().unwrap(), reader.into())
    }

    fn new(child: Child, stream: OwnedFd) -> Self {
        Client {
            child,
            stream: stream.into(),
            unread: String::new(),
        }
    }

    pub fn send(&mut self, keys: &str) {
        self.stream.write_all(keys.as_bytes()).unwrap();
    }

    /// Reads the output up to a text.
    #[track_caller]
    pub fn expect(&mut self, text: &str) {
        while !self.unread.contains(text) {
            let mut chunk = [0; 4096];
            let Some(Ok(length @ 1..)) = becomes_readable(&self.stream).then(|| self.stream.read(&mut chunk)) else {
                panic!("no {text:?} in {:?}", self.unread);
            };
            self.unread.push_str(&String::from_utf8_lossy(&chunk[..length]));
        }
        self.unread = self.unread.split_once(text).unwrap().1.to_owned();
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    pub fn resize(&self, rows: u16, columns: u16) {
        set_size(&self.stream, rows, columns);
        // The kernel signals only the processes that the terminal controls.
        self.signal(Signal::WINCH);
    }

    pub fn has_line_editing(&self) -> bool {
        tcgetattr(&self.stream)
            .unwrap()
            .local_modes
            .contains(LocalModes::ICANON)
    }

    #[track_caller]
    pub fn exit_code(&mut self) -> i32 {
        let process = pidfd_open(Pid::from_child(&self.child), PidfdFlags::empty()).unwrap();
        assert!(becomes_readable(&process), "the command does not end");
        self.child.wait().unwrap().code().unwrap()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn set_size(terminal: impl AsFd, ws_row: u16, ws_col: u16) {
    tcsetwinsize(
        terminal,
        Winsize {
            ws_row,
            ws_col,
            ws_xpixel: 0,
            ws_ypixel: 0,
        },
    )
    .unwrap();
}

fn becomes_readable(fd: &impl AsFd) -> bool {
    poll(
        &mut [PollFd::new(fd, PollFlags::IN)],
        Some(&Timespec { tv_sec: 60, tv_nsec: 0 }),
    ) == Ok(1)
}

/// Checks that a command returns binary input of several windows unchanged.
#[track_caller]
pub fn echoes(cluster: &Cluster, args: &str) {
    let data = (0..=250).collect::<Vec<u8>>().repeat(30_000);
    let path = cluster.dir.path().join("input");
    fs::write(&path, &data).unwrap();
    let mut command = sampan(cluster.dir.path());
    command.args(args.split(' ')).stdin(File::open(path).unwrap());
    let done = command.stderr(Stdio::inherit()).output().unwrap();
    assert!(
        done.status.success() && done.stdout == data,
        "{}, {} bytes",
        done.status,
        done.stdout.len()
    );
}
