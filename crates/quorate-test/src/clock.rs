//! A skewed wall clock for `quorate up`, implemented by preloading libfaketime (Debian package `faketime`).
//! etcd is statically linked, so it never loads the library and keeps the real time.

use std::{fs, path::PathBuf};

use tempfile::TempDir;

/// The directories in which distributions install the library.
const LIBRARY_DIRS: [&str; 4] =
    ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib64", "/usr/lib"];
/// The multithreaded variant of the library.
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";

/// A clock that can be changed while the processes that use it are running.
pub struct Clock {
    library: PathBuf,
    temp_dir: TempDir,
}

impl Clock {
    /// Locates libfaketime and returns a clock without an offset.
    pub fn find() -> Self {
        let library = LIBRARY_DIRS
            .iter()
            .map(|dir| PathBuf::from(dir).join(LIBRARY))
            .find(|path| path.exists())
            .expect("this test needs libfaketime (Debian: faketime)");

        let clock = Self { library, temp_dir: tempfile::tempdir().unwrap() };
        clock.set(0);
        clock
    }

    /// Sets the offset from the real time, in seconds.
    pub fn set(&self, offset: i64) {
        // Replace the file atomically, because it can be read at any time.
        let temp_file = self.temp_dir.path().join("new");
        fs::write(&temp_file, format!("{offset:+}")).unwrap();
        fs::rename(temp_file, self.file()).unwrap();
    }

    fn file(&self) -> PathBuf {
        self.temp_dir.path().join("offset")
    }

    /// Returns the environment variables that make a process use this clock.
    pub fn environment(&self) -> Vec<(String, String)> {
        let set = |name: &str, value: String| (name.to_owned(), value);
        vec![
            set("LD_PRELOAD", self.library.display().to_string()),
            set("FAKETIME_TIMESTAMP_FILE", self.file().display().to_string()),
            set("FAKETIME_NO_CACHE", "1".into()),
            // Timers use the monotonic clock, which must not be skewed.
            set("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
            set("NO_FAKE_STAT", "1".into()),
        ]
    }
}
