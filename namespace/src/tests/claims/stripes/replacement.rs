//! Stripes that take the members of retiring ones directly.

use super::*;

const FILES: usize = 240;

/// Returns a world in which every third file of its stripes is deleted.
fn thinned() -> StripeWorld {
    let (mut world, _) = coded(7, "any:4+2", FILES);
    (0..FILES).step_by(3).for_each(|file| world.delete(&format!("/{file}")));
    world.limits.dead_share = 1;
    world
}

fn dead_bytes(world: &StripeWorld) -> u64 {
    world.stripes().iter().map(|stripe| stripe.live_and_dead_bytes().1).sum()
}

#[test]
fn replacement_frees_dead_members_with_few_copies() {
    let mut world = thinned();
    let commit = world.plan_replacement();
    let copies = world.replace(commit);
    invariants::check(&world.cluster.state);
    assert_eq!(dead_bytes(&world), 0);
    // By way of replicas, each of the 160 live members takes two copies.
    assert!(copies <= 64, "{copies} copies");
    assert!(world.stripes().iter().all(|stripe| world.margin(stripe) == 2));
}

#[test]
fn replacement_is_refused_if_a_member_would_be_unprotected() {
    let mut world = thinned();
    let mut commit = world.plan_replacement();
    let before = world.stripes();
    commit.add.remove(0);
    assert!(matches!(world.commit(commit), Err(Error::Stripe(StripeError::Unprotected(_)))));
    assert_eq!(world.stripes(), before);
}

#[test]
fn member_that_dies_during_a_replacement_stays_for_its_successor() {
    let mut world = thinned();
    let commit = world.plan_replacement();
    let retired = commit.retire.clone();
    (0..FILES).filter(|file| file % 3 == 1).for_each(|file| world.delete(&format!("/{file}")));
    world.replace(commit);
    invariants::check(&world.cluster.state);
    assert!(dead_bytes(&world) > 0 && world.stripes().iter().all(|stripe| !retired.contains(&stripe.id)));
}

#[test]
fn degraded_and_distrusted_stripes_get_replicas_instead() {
    let mut world = thinned();
    let stripe = world.stripe();
    let mut facts = world.stripe_facts();
    assert!(stripes::plan(&stripe, &facts).is_replaceable);
    facts.distrusted.insert(stripe.id);
    assert!(!stripes::plan(&stripe, &facts).is_replaceable);
    world.volume(stripe.homes()[0]).liveness = Liveness::Dead;
    assert!(!stripes::plan(&stripe, &world.stripe_facts()).is_replaceable);
}

#[test]
fn replacement_changes_the_code() {
    let (mut world, _) = coded(7, "any:2+2", FILES);
    world.define("any:5+2");
    let commit = world.plan_replacement();
    world.replace(commit);
    assert_eq!(world.codes(), ["5+2".to_owned()].into());
}
