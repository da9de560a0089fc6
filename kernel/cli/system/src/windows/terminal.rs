//! The standard streams, and the console's mode and size. A console has text in UTF-16.
#![allow(unsafe_code)] // The functions of the console have no safe wrappers.
use std::{
    collections::VecDeque,
    fs::File,
    io::{self, IsTerminal, Read, Write, stderr, stdin, stdout},
    ops::Range,
    os::windows::io::{AsHandle, AsRawHandle},
    ptr::null,
    time::Duration,
};
use windows_sys::Win32::System::Console::{
    CONSOLE_SCREEN_BUFFER_INFO, ENABLE_ECHO_INPUT, ENABLE_LINE_INPUT, ENABLE_PROCESSED_INPUT,
    ENABLE_VIRTUAL_TERMINAL_INPUT, ENABLE_VIRTUAL_TERMINAL_PROCESSING, GetConsoleMode, GetConsoleScreenBufferInfo,
    ReadConsoleW, SetConsoleMode,
};

/// The first halves of characters in UTF-16.
const HIGH_SURROGATES: Range<u16> = 0xd800..0xdc00;

/// The size is polled, since its events come only among the keys.
const RESIZE_INTERVAL: Duration = Duration::from_millis(250);

fn mode(stream: &dyn AsRawHandle) -> io::Result<u32> {
    let mut mode = 0;
    // SAFETY: the call only writes `mode`, and fails for a handle that is no console.
    let is_read = unsafe { GetConsoleMode(stream.as_raw_handle(), &mut mode) } != 0;
    is_read.then_some(mode).ok_or_else(io::Error::last_os_error)
}

fn set_mode(stream: &dyn AsRawHandle, mode: u32) -> io::Result<()> {
    // SAFETY: the call takes no memory, and fails for a handle that is no console.
    let is_set = unsafe { SetConsoleMode(stream.as_raw_handle(), mode) } != 0;
    is_set.then_some(()).ok_or_else(io::Error::last_os_error)
}

pub fn enable_escape_codes() {
    for stream in [&stdout() as &dyn AsRawHandle, &stderr()] {
        // This fails for files and pipes, which get no colours.
        let _ = mode(stream).and_then(|mode| set_mode(stream, mode | ENABLE_VIRTUAL_TERMINAL_PROCESSING));
    }
}

pub fn duplicate(stream: impl AsHandle) -> io::Result<File> {
    stream.as_handle().try_clone_to_owned().map(File::from)
}

pub fn input() -> io::Result<Box<dyn Read + Send>> {
    Ok(Box::<Input>::default())
}

/// Reads a console in raw mode by itself, since `Stdin` takes Ctrl-Z for the end of the input.
#[derive(Default)]
struct Input {
    keys: VecDeque<u8>,
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let is_raw = mode(&stdin()).is_ok_and(|mode| mode & ENABLE_LINE_INPUT == 0);
        if !is_raw {
            return stdin().read(buffer);
        }
        if self.keys.is_empty() {
            self.keys = read_keys()?.into_bytes().into();
        }
        self.keys.read(buffer)
    }
}

/// Waits for one or more whole characters.
fn read_keys() -> io::Result<String> {
    let mut text = Vec::new();
    while text.last().is_none_or(|unit| HIGH_SURROGATES.contains(unit)) {
        let mut units = [0_u16; 1024];
        let mut length = 0;
        let console = stdin().as_raw_handle();
        let most = units.len() as u32;
        // SAFETY: the call writes only `length`, and at most `most` units.
        if unsafe { ReadConsoleW(console, units.as_mut_ptr().cast(), most, &mut length, null()) } == 0 {
            return Err(io::Error::last_os_error());
        }
        text.extend_from_slice(&units[..length as usize]);
    }
    Ok(String::from_utf16_lossy(&text))
}

pub fn output(stream: impl AsHandle + IsTerminal + Write + Send + 'static) -> io::Result<Box<dyn Write + Send>> {
    if stream.is_terminal() {
        Ok(Box::new(Console {
            stream,
            held: Vec::new(),
        }))
    } else {
        Ok(Box::new(duplicate(stream)?))
    }
}

/// Replaces the bytes that are not UTF-8, for which a write to a console fails.
struct Console<W> {
    stream: W,
    /// The beginning of a character that the next write may complete.
    held: Vec<u8>,
}

impl<W: Write> Write for Console<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut text = [&self.held, bytes].concat();
        let incomplete = text.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
        self.held = text.split_off(text.len() - incomplete);
        self.stream.write_all(String::from_utf8_lossy(&text).as_bytes())?;
        self.flush().map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

pub struct RawMode(u32);

impl RawMode {
    pub fn enter() -> io::Result<Self> {
        let before = mode(&stdin())?;
        let raw = before & !(ENABLE_ECHO_INPUT | ENABLE_LINE_INPUT | ENABLE_PROCESSED_INPUT);
        set_mode(&stdin(), raw | ENABLE_VIRTUAL_TERMINAL_INPUT)?;
        Ok(RawMode(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // This fails only if the console is gone.
        let _ = set_mode(&stdin(), self.0);
    }
}

pub fn size() -> Option<(u16, u16)> {
    // stdout may be redirected.
    let screen = File::options().read(true).write(true).open("CONOUT$").ok()?;
    let mut info = CONSOLE_SCREEN_BUFFER_INFO::default();
    // SAFETY: the handle is open, and the call only writes `info`.
    let is_read = unsafe { GetConsoleScreenBufferInfo(screen.as_raw_handle(), &mut info) } != 0;
    let window = is_read.then_some(info.srWindow)?;
    Some((
        window.Right.abs_diff(window.Left) + 1,
        window.Bottom.abs_diff(window.Top) + 1,
    ))
}

pub struct Resizes(Option<(u16, u16)>);

impl Resizes {
    pub fn watch() -> io::Result<Self> {
        Ok(Resizes(size()))
    }

    pub async fn recv(&mut self) {
        while size() == self.0 {
            tokio::time::sleep(RESIZE_INTERVAL).await;
        }
        self.0 = size();
    }
}
