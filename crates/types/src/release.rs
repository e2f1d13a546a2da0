//! Releases of the program, as far as they matter for what it writes and sends.
//!
//! A cluster has a *cluster version*: the oldest release that must be able to read all that is on its disks and in its logs. Each
//! release runs in clusters of its own version and of the one before. See `docs/upgrades.md`.

use std::fmt;
use std::str::FromStr;

/// A version without its patch number: patches change no format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    pub major: u16,
    pub minor: u16,
}

impl Release {
    pub const V0_1: Release = Release { major: 0, minor: 1 };
    /// Prepared transactions and backups.
    pub const V0_2: Release = Release { major: 0, minor: 2 };

    /// Of this program.
    pub const OWN: Release = Release::V0_2;
    /// The oldest cluster version that this program runs with.
    pub const PREVIOUS: Release = Release::V0_1;
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

/// A text that does not begin as `0.2` or `0.2.1` do.
#[derive(Debug, PartialEq, Eq)]
pub struct NoRelease;

impl FromStr for Release {
    type Err = NoRelease;

    fn from_str(text: &str) -> Result<Self, NoRelease> {
        let mut numbers = text.split('.').map(str::parse);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => Ok(Release { major, minor }),
            _ => Err(NoRelease),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_release_is_that_of_the_package() {
        assert_eq!(env!("CARGO_PKG_VERSION").parse(), Ok(Release::OWN));
    }

    #[test]
    fn releases_are_ordered_by_their_numbers() {
        let release = |text: &str| text.parse::<Release>().expect("a release");
        assert!(release("0.9.3") < release("0.10") && release("0.10") < release("1.0.0"));
        assert_eq!("1".parse::<Release>(), Err(NoRelease));
    }
}
