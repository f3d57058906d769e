//! A wall clock that a test can advance for the processes that it starts.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// The length of the file `OFFSET` is the offset in seconds, so that all processes see a change at once.
const SOURCE: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <sys/stat.h>
#include <time.h>
int clock_gettime(clockid_t id, struct timespec *at) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    struct stat offset;
    int result = real(id, at);
    if (result == 0 && id == CLOCK_REALTIME && stat(OFFSET, &offset) == 0) at->tv_sec += offset.st_size;
    return result;
}
"#;

/// A library that shifts the wall clock of each process that has it in `LD_PRELOAD`.
#[derive(Debug)]
pub struct ShiftedClock {
    /// The path of the library.
    pub library: String,
    offset: PathBuf,
}

impl ShiftedClock {
    /// Compiles the library into a directory. The clock is correct at first.
    pub fn build(directory: &Path) -> Result<Self> {
        let [source, library, offset] = ["clock.c", "clock.so", "clock.offset"].map(|name| directory.join(name));
        fs::write(&source, SOURCE)?;
        let mut compiler = Command::new("cc");
        compiler.arg(format!("-DOFFSET=\"{}\"", offset.display())).args(["-shared", "-fPIC", "-o"]);
        ensure!(compiler.arg(&library).arg(&source).arg("-ldl").status()?.success(), "cc failed");
        Ok(Self { library: library.to_str().context("path is not UTF-8")?.to_owned(), offset })
    }

    /// Sets the time by which the clock is ahead.
    pub fn set_ahead(&self, offset: Duration) -> Result<()> {
        Ok(File::options().create(true).append(true).open(&self.offset)?.set_len(offset.as_secs())?)
    }
}
