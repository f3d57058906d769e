//! The actions of lifecycle rules that change the storage class of objects.

use minicbor::{Decode, Encode};

use super::{DAY_NANOS, LifecycleRule, MAX_NEWER_VERSIONS, ObjectFacts, due_after};
use crate::Timestamp;

/// The maximum number of transitions per rule, for current and noncurrent versions together.
pub const MAX_TRANSITIONS: usize = 16;

/// A change of the storage class at a certain time.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Transition {
    #[n(0)]
    pub time: TransitionTime,
    /// The name of the class, in upper case.
    #[n(1)]
    pub class: String,
}

/// The versions that a transition applies to, and its time. With zero days, it is due at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum TransitionTime {
    /// Current versions, this many days after their last modification.
    #[n(0)]
    Days(#[n(0)] u32),
    /// All current versions, from this midnight (UTC) on.
    #[n(1)]
    Date(#[n(0)] Timestamp),
    /// Noncurrent versions, this many days after they became noncurrent, except for the newest ones.
    #[n(2)]
    Noncurrent {
        #[n(0)]
        days: u32,
        #[n(1)]
        newer_versions: Option<u32>,
    },
}

/// The age of a version, as transitions count it.
#[derive(Debug, Clone, Copy)]
pub enum VersionAge {
    Current {
        modified: Timestamp,
    },
    Noncurrent {
        since: Timestamp,
        /// The number of noncurrent versions of the key that are newer than this one.
        newer_versions: usize,
    },
}

impl TransitionTime {
    /// Returns when the transition is due for a version, if it applies to that version.
    fn due(self, age: VersionAge) -> Option<Timestamp> {
        let after = |since, days| if days == 0 { Timestamp::from_nanos(0) } else { due_after(since, days) };
        match (self, age) {
            (Self::Days(days), VersionAge::Current { modified }) => Some(after(modified, days)),
            (Self::Date(date), VersionAge::Current { .. }) => Some(date),
            (Self::Noncurrent { days, newer_versions: kept }, VersionAge::Noncurrent { since, newer_versions }) => {
                (newer_versions >= kept.unwrap_or(0) as usize).then(|| after(since, days))
            }
            _ => None,
        }
    }
}

/// Returns the class that the rules request for a version. The transition that became due last wins; of equal ones, the last listed.
pub fn due_class<'a>(
    rules: &'a [LifecycleRule],
    object: &ObjectFacts<'_>,
    age: VersionAge,
    now: Timestamp,
) -> Option<&'a str> {
    let transitions = rules.iter().filter(|rule| rule.selects(object)).flat_map(|rule| &rule.transitions);
    let timed = transitions.filter_map(|transition| Some((transition.time.due(age)?, &*transition.class)));
    timed.filter(|(due, _)| *due <= now).max_by_key(|(due, _)| *due).map(|(_, class)| class)
}

/// Returns the reason why the transitions of a rule are invalid.
pub(super) fn problem(transitions: &[Transition]) -> Option<&'static str> {
    if transitions.len() > MAX_TRANSITIONS {
        return Some("it can have at most 16 transitions");
    }
    transitions.iter().enumerate().find_map(|(index, transition)| match transition.time {
        TransitionTime::Date(date) if !date.nanos().is_multiple_of(DAY_NANOS) => Some("its date must be midnight UTC"),
        TransitionTime::Noncurrent { newer_versions: Some(count), .. }
            if !(1..=MAX_NEWER_VERSIONS).contains(&count) =>
        {
            Some("it can keep 1 to 100 newer noncurrent versions")
        }
        time if transitions[..index].iter().any(|earlier| earlier.time == time) => {
            Some("two of its transitions have the same time")
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifecycle::{decode, encode, validate};

    fn day(number: u64) -> Timestamp {
        Timestamp::from_nanos(number * DAY_NANOS)
    }

    /// Returns a rule whose transitions lead to the classes 1, 2 and so on.
    fn rule(times: &[TransitionTime]) -> LifecycleRule {
        let transitions = times.iter().zip(1..).map(|(&time, class)| Transition { time, class: class.to_string() });
        LifecycleRule { id: "a".to_owned(), is_enabled: true, transitions: transitions.collect(), ..Default::default() }
    }

    fn class(rule: &LifecycleRule, age: VersionAge, now: u64) -> Option<u16> {
        let object = ObjectFacts { key: b"key", length: 1, tags: &[] };
        due_class(std::slice::from_ref(rule), &object, age, day(now)).map(|class| class.parse().expect("a number"))
    }

    #[test]
    fn latest_due_transition_wins() {
        let rule = rule(&[TransitionTime::Days(30), TransitionTime::Days(2), TransitionTime::Date(day(50))]);
        let current = VersionAge::Current { modified: day(10) };
        assert_eq!([11, 12, 40, 50].map(|now| class(&rule, current, now)), [None, Some(2), Some(1), Some(3)]);
        assert_eq!(class(&rule, VersionAge::Noncurrent { since: day(0), newer_versions: 0 }, 99), None);
        assert_eq!(class(&LifecycleRule { prefix: "other".to_owned(), ..rule }, current, 99), None);
    }

    #[test]
    fn zero_days_are_due_at_once() {
        let modified = Timestamp::from_nanos(DAY_NANOS + 1);
        assert_eq!(class(&rule(&[TransitionTime::Days(0)]), VersionAge::Current { modified }, 1), Some(1));
    }

    #[test]
    fn newest_noncurrent_versions_keep_their_class() {
        let rule = rule(&[TransitionTime::Noncurrent { days: 1, newer_versions: Some(2) }]);
        let class_of = |newer_versions| class(&rule, VersionAge::Noncurrent { since: day(1), newer_versions }, 2);
        assert_eq!([1, 2].map(class_of), [None, Some(1)]);
        assert_eq!(class(&rule, VersionAge::Current { modified: day(0) }, 9), None);
    }

    #[test]
    fn invalid_transitions_are_refused() {
        let many: Vec<_> = (0..=MAX_TRANSITIONS as u32).map(TransitionTime::Days).collect();
        let valid = [rule(&many[1..])];
        assert_eq!(validate(&valid), Ok(()));
        assert_eq!(decode(&encode(&valid)), Ok(valid.to_vec()));
        for times in [
            &many[..],
            &[TransitionTime::Days(1), TransitionTime::Days(1)],
            &[TransitionTime::Date(Timestamp::from_nanos(1))],
            &[TransitionTime::Noncurrent { days: 1, newer_versions: Some(101) }],
        ] {
            assert!(validate(&[rule(times)]).is_err(), "{times:?}");
        }
    }
}
