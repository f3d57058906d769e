//! Measures the sensitivity of the search: the number of seeds until it finds each planted fault.
//!
//! A seed runs with all faults that are still hidden, so one pass over the seeds serves them all. A fault counts as found
//! only if the seed fails with that fault alone, and passes without any.

use anyhow::Result;
use nonpoison::Mutex;

use crate::runner::{Case, in_parallel};

/// Prints each fault when it is found. Returns whether all were found, and no seed fails by itself.
pub(crate) fn search(jobs: usize, cases: &[Case], names: &[String]) -> Result<bool> {
    let hidden = Mutex::new(names.iter().map(String::as_str).collect::<Vec<_>>());
    let has_real_failure = Mutex::new(false);
    in_parallel(jobs, &(1..).zip(cases).collect::<Vec<_>>(), |runner, &(number, case)| {
        let test = |group: &[&str]| Ok(runner.run_planted(&case.plan, group)?.failure);
        let suspects = hidden.lock().clone();
        let Some(failure) = test(&suspects)? else { return Ok(true) };
        if let Some(failure) = test(&[])? {
            println!("{} fails without a planted fault: {failure}", case.name);
            *has_real_failure.lock() = true;
            return Ok(true);
        }
        for (name, failure) in culprits(&suspects, failure, &test)? {
            // Another runner may have found it meanwhile.
            if hidden.lock().extract_if(.., |other| *other == name).count() > 0 {
                println!("{name:42} {number:4}  {:?}, {}", failure.oracle, case.name);
            }
        }
        Ok(!hidden.lock().is_empty())
    })?;
    let hidden = hidden.into_inner();
    hidden.iter().for_each(|name| println!("{name:42} not found in {} runs", cases.len()));
    Ok(hidden.is_empty() && !has_real_failure.into_inner())
}

/// Returns the members of a failing group that also fail alone, by testing its halves.
fn culprits<'a, F>(
    group: &[&'a str],
    failure: F,
    test: &impl Fn(&[&str]) -> Result<Option<F>>,
) -> Result<Vec<(&'a str, F)>> {
    if group.len() <= 1 {
        return Ok(group.iter().copied().zip([failure]).collect());
    }
    let mut found = Vec::new();
    for half in group.chunks(group.len().div_ceil(2)) {
        if let Some(failure) = test(half)? {
            found.extend(culprits(half, failure, test)?);
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_faults_that_fail_alone_are_found() {
        let fails = |group: &[&str]| {
            let has = |name| group.contains(&name);
            Ok((has("b") || has("g") || has("c") && has("d")).then_some(group.len()))
        };
        let found = culprits(&["a", "b", "c", "d", "e", "f", "g"], 7, &fails).expect("the test cannot fail");
        assert_eq!(found, [("b", 1), ("g", 1)]);
    }
}
