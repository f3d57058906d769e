//! The releases that every later version must work with.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

/// A released commit. `released/README.md` describes what is kept of each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    pub commit: &'static str,
    /// The highest cluster level that the release supports.
    pub level: u32,
}

impl Release {
    pub const V0_1: Self = Self { commit: "978d528", level: 1 };
    pub const V0_2: Self = Self { commit: "4af501f", level: 2 };
    pub const V0_3: Self = Self { commit: "daa8924", level: 3 };
    pub const V0_4: Self = Self { commit: "8a40897", level: 4 };
    pub const ALL: [Self; 4] = [Self::V0_1, Self::V0_2, Self::V0_3, Self::V0_4];
    pub const NEWEST: Self = Self::ALL[Self::ALL.len() - 1];

    /// Returns the release to test against: the commit in `ASHLAR_TEST_RELEASE`, or else the newest.
    ///
    /// Each run tests one release, so that its duration does not grow with their number. `make test-long` covers the
    /// others.
    pub fn under_test() -> Result<Self> {
        let Some(commit) = std::env::var_os("ASHLAR_TEST_RELEASE") else { return Ok(Self::NEWEST) };
        let release = Self::ALL.into_iter().find(|release| commit == release.commit);
        release.with_context(|| format!("ASHLAR_TEST_RELEASE: {} is not a released commit", commit.display()))
    }

    /// Returns the later of two releases, for a test of something that `first` introduced.
    pub const fn at_least(self, first: Self) -> Self {
        if self.level < first.level { first } else { self }
    }

    /// Returns the path of a file in the directory of this release.
    pub fn file(self, name: &str) -> PathBuf {
        [env!("CARGO_MANIFEST_DIR"), "released", self.commit, name].iter().collect()
    }

    /// Returns the path of the release's `ashlar` binary, which is built on first use.
    ///
    /// Fails unless the name of the running test declares that it needs this program. The tiers select tests by name, so
    /// an unmarked one would make `make test` build a release.
    pub fn binary(self) -> Result<PathBuf> {
        let thread = std::thread::current();
        let test = std::env::var("NEXTEST_TEST_NAME").unwrap_or_else(|_| thread.name().unwrap_or_default().to_owned());
        // The operator thrasher is a suite of its own.
        let executable = std::env::current_exe()?;
        let is_thrasher =
            executable.file_name().unwrap_or_default().as_encoded_bytes().starts_with(b"operator_thrasher-");
        ensure!(
            is_thrasher || self.is_declared_by(&test, Self::under_test()?),
            "test {test} runs the program of {}; end its name in `_beside_release` if that is the release under test, or \
             in `_beside_0_3` if it needs exactly 0.3.0",
            self.commit
        );
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/released.sh");
        let output = Command::new(script).arg(self.commit).stderr(Stdio::inherit()).output()?;
        ensure!(output.status.success(), "scripts/released.sh {} ended with {}", self.commit, output.status);
        Ok(String::from_utf8(output.stdout)?.trim_end().into())
    }

    fn is_declared_by(self, test: &str, under_test: Self) -> bool {
        // `at_least` can select a later release than the one under test.
        (test.ends_with("_beside_release") && self.level >= under_test.level)
            || (test.ends_with("_beside_0_3") && self == Self::V0_3)
            || test == "golden::write_the_manifest"
    }
}

#[test]
fn unmarked_test_is_refused_a_released_program() {
    let error = Release::NEWEST.binary().expect_err("this test has no suffix").to_string();
    assert!(error.contains("unmarked_test_is_refused_a_released_program runs the program"), "{error}");
}

#[test]
fn suffix_must_match_the_program() {
    assert!(Release::NEWEST.is_declared_by("a_beside_release", Release::NEWEST));
    assert!(Release::V0_3.is_declared_by("a_beside_release", Release::V0_1));
    assert!(Release::V0_3.is_declared_by("a_beside_0_3", Release::NEWEST));
    assert!(!Release::V0_3.is_declared_by("a_beside_release", Release::NEWEST));
    assert!(!Release::NEWEST.is_declared_by("a_beside_0_3", Release::NEWEST));
}

/// The scripts find the releases by their directories.
#[test]
fn every_release_directory_is_listed() -> Result<()> {
    let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("released"))?;
    for entry in entries {
        let path = entry?.path();
        let is_listed = Release::ALL.iter().any(|release| path.ends_with(release.commit));
        ensure!(is_listed || !path.is_dir(), "{} is not in Release::ALL", path.display());
    }
    ensure!(include_str!("../released/NEWEST").trim_end() == Release::NEWEST.commit, "released/NEWEST is outdated");
    Ok(())
}

#[test]
fn every_level_below_the_highest_has_a_release() {
    let released: Vec<u32> = Release::ALL.iter().map(|release| release.level).collect();
    assert!((1..types::ClusterLevel::HIGHEST.get()).all(|level| released.contains(&level)), "{released:?}");
}

#[test]
fn documented_levels_name_their_commits() {
    let page = include_str!("../../docs/formats/levels.md");
    let commit_of = |level: u32| {
        let row = page.lines().find(|line| line.starts_with(&format!("| {level} |")))?;
        row.split('|').nth(3).map(str::trim)
    };
    for release in Release::ALL {
        assert_eq!(commit_of(release.level), Some(release.commit));
    }
}
