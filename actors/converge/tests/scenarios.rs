//! Tests fixed write histories whose outcome the conflict rules prescribe.

use oms_converge::TableRule::{LastWriter, Newest, Priority, Stop};
use oms_converge::{AntiEntropyLimits, CorrectionCause, TableRule};

use crate::model::Operation::{Add, ChangeKey, Delete, Put, Toggle};
use crate::model::{Action, Key, ModelComponent, Row, Table, TopologyModel};

const RULES: [TableRule; 3] = [Priority, LastWriter, Newest];
const ROW: Key = (0, 1);
const NEW: Key = (0, 2);
const CHILD: Key = (1, 1);

/// Sites that hold `ROW`. Their links are cut until the test finishes or drains them.
fn start(sites: usize, rule: TableRule, has_counter: bool, action: Action) -> ModelComponent {
    let mut world = TopologyModel::new(
        1,
        sites,
        vec![
            Table {
                rule,
                has_counter,
                action
            };
            3
        ],
    );
    world.load(ROW, Row::default());
    ModelComponent::start(world, AntiEntropyLimits::default())
}

fn row(tag: u32, stamp: u8) -> Row {
    Row {
        tag,
        stamp,
        ..Row::default()
    }
}

fn child(tag: u32, parent: u16) -> Row {
    Row {
        parent: Some(parent),
        ..row(tag, 0)
    }
}

/// The row that all sites hold in the end.
fn outcome(component: &mut ModelComponent, key: Key) -> Option<Row> {
    component.finish();
    assert!(!component.world().differs(key));
    component.world().rows(key)[0]
}

#[test]
fn concurrent_pairs_are_decided_by_the_rule_and_the_loser_is_listed() {
    let (low, high) = (Some(row(1, 1)), Some(row(2, 2)));
    let pairs = [
        (ROW, low, high),
        (ROW, high, low),
        (NEW, low, high),
        (NEW, high, low),
        (ROW, low, None),
        (ROW, None, low),
    ];
    for (sites, first, second) in [(2, 0, 1), (2, 1, 0), (3, 1, 2), (3, 2, 0)] {
        for (rule, has_counter) in RULES.into_iter().flat_map(|rule| [(rule, false), (rule, true)]) {
            for (key, earlier, later) in pairs {
                let mut component = start(sites, rule, has_counter, Action::Restrict);
                component.world().write(first, key, earlier.map_or(Delete, Put));
                component.world().write(second, key, later.map_or(Delete, Put));
                let earlier_wins = match rule {
                    Priority => first < second,
                    Newest => earlier.map(|row| row.stamp) > later.map(|row| row.stamp),
                    _ => false,
                };
                let (winner, loser) = if earlier_wins {
                    (earlier, later)
                } else {
                    (later, earlier)
                };
                assert_eq!(
                    outcome(&mut component, key),
                    winner,
                    "{rule:?}: {earlier:?} at {first}, {later:?} at {second}"
                );
                assert!(
                    component
                        .world()
                        .ledger
                        .listed
                        .contains(&(key, loser.map(|row| row.tag)))
                );
            }
        }
    }
}

#[test]
fn a_row_that_returned_to_its_first_state_still_competes() {
    for (key, there, back) in [(ROW, Toggle, Toggle), (NEW, Put(row(1, 0)), Delete)] {
        let mut component = start(2, Priority, false, Action::Restrict);
        let first_state = component.world().rows(key)[0];
        component.world().write(0, key, there);
        component.world().write(0, key, back);
        component.world().write(1, key, Put(row(5, 0)));
        assert_eq!(outcome(&mut component, key), first_state);
    }
}

#[test]
fn a_causally_later_write_wins_despite_a_slow_clock_low_priority_and_a_lower_column() {
    for rule in RULES {
        let mut component = start(3, rule, false, Action::Restrict);
        let world = component.world();
        world.clock_skew_us[2] = -500_000;
        world.write(0, ROW, Put(row(1, 3)));
        world.drain(0, 2);
        world.write(2, ROW, Put(row(2, 1)));
        // The effect reaches the third site before its cause.
        world.drain(2, 1);
        assert_eq!(outcome(&mut component, ROW), Some(row(2, 1)), "{rule:?}");
        assert_eq!(component.corrections, [CorrectionCause::Conflict]);
    }
}

#[test]
fn an_increment_that_overtakes_the_insert_counts() {
    let mut component = start(3, Priority, true, Action::Restrict);
    let world = component.world();
    world.write(
        2,
        NEW,
        Put(Row {
            counter: 1,
            ..row(1, 0)
        }),
    );
    world.drain(2, 1);
    world.write(1, NEW, Add(10));
    world.drain(1, 0);
    assert_eq!(outcome(&mut component, NEW).unwrap().counter, 11);
}

#[test]
fn the_rule_decides_who_keeps_a_unique_value() {
    for (rule, winner, loser) in [
        (Priority, (0, 2), (0, 3)),
        (LastWriter, (0, 3), (0, 2)),
        (Newest, (0, 3), (0, 2)),
    ] {
        let mut component = start(3, rule, false, Action::Restrict);
        component.world().write(
            0,
            (0, 2),
            Put(Row {
                unique: Some(7),
                ..row(2, 1)
            }),
        );
        component.world().write(
            2,
            (0, 3),
            Put(Row {
                unique: Some(7),
                ..row(3, 2)
            }),
        );
        assert!(outcome(&mut component, winner).is_some());
        assert_eq!(outcome(&mut component, loser), None);
        assert!(component.corrections.contains(&CorrectionCause::UniqueKey));
    }
}

#[test]
fn a_child_that_was_inserted_while_its_parent_went_follows_the_foreign_key() {
    for action in [Action::Restrict, Action::Cascade, Action::SetNull] {
        for removal in [Delete, ChangeKey(2)] {
            let mut component = start(2, LastWriter, false, action);
            component.world().write(0, ROW, removal);
            component.world().write(1, CHILD, Put(child(1, 1)));
            let expected = match (action, removal) {
                (Action::SetNull, _) => Some(row(1, 0)),
                (Action::Cascade, ChangeKey(id)) => Some(child(1, id)),
                _ => None,
            };
            assert_eq!(
                outcome(&mut component, CHILD),
                expected,
                "{action:?}, {removal:?}"
            );
            assert!(
                component
                    .corrections
                    .iter()
                    .all(|cause| *cause == CorrectionCause::Orphan)
            );
        }
    }
}

#[test]
fn cascaded_children_follow_the_decision_about_their_parent() {
    for is_deleted_last in [false, true] {
        let mut component = start(2, LastWriter, false, Action::Cascade);
        let world = component.world();
        world.load(CHILD, child(1, 1));
        let mut writes = [(0, Delete), (1, Put(row(2, 0)))];
        writes.rotate_left(usize::from(is_deleted_last));
        writes
            .into_iter()
            .for_each(|(site, operation)| world.write(site, ROW, operation));
        assert_eq!(outcome(&mut component, CHILD).is_none(), is_deleted_last);
        assert_eq!(component.corrections.len(), 2);
    }
}

#[test]
fn orphans_that_applications_made_stay() {
    let mut component = start(2, LastWriter, false, Action::Cascade);
    let world = component.world();
    world.load((1, 2), child(1, 9));
    world.write(0, (1, 2), Toggle);
    world.write(1, (1, 2), Toggle);
    world.write(0, CHILD, Put(child(2, 1)));
    assert!(world.commit(0, &[(ROW, Delete), ((1, 3), Put(child(3, 8)))], false));
    for id in 1..=3 {
        assert!(outcome(&mut component, (1, id)).is_some());
    }
    assert_eq!(component.corrections, []);
}

#[test]
fn a_site_gets_back_the_commits_that_it_lost() {
    for rule in RULES {
        let mut component = start(2, rule, true, Action::Restrict);
        let world = component.world();
        world.write(0, NEW, Put(row(1, 3)));
        let earlier = world.sites[0].clone();
        world.write(0, NEW, Put(row(2, 0)));
        world.write(0, NEW, Add(4));
        world.write(0, ROW, Delete);
        world.write(0, (0, 3), Put(row(3, 0)));
        component.lose_commits(0, earlier);
        assert_eq!(
            outcome(&mut component, NEW),
            Some(Row {
                counter: 4,
                ..row(2, 0)
            })
        );
        assert_eq!(outcome(&mut component, ROW), None);
        assert_eq!(outcome(&mut component, (0, 3)), Some(row(3, 0)));
        assert_eq!(component.corrections, [CorrectionCause::Divergence; 3]);
    }
}

#[test]
fn under_stop_a_difference_is_reported_and_stays() {
    let mut component = start(2, Stop, false, Action::Restrict);
    component.world().write(0, ROW, Put(row(1, 0)));
    component.world().write(1, ROW, Put(row(2, 0)));
    component.finish();
    assert!(component.world().differs(ROW));
    assert_eq!((component.undecided, component.corrections.len()), (1, 0));
}

#[test]
fn a_barrier_settles_once_its_rows_are_equal_although_another_row_keeps_being_written() {
    let mut component = start(2, LastWriter, false, Action::Restrict);
    component.world().write(0, NEW, Put(row(1, 0)));
    component.world().write(1, NEW, Put(row(2, 0)));
    let barrier = component.engine.barriers() + 2;
    for round in 0..40 {
        let world = component.world();
        world.write(0, ROW, Toggle);
        if round >= 5 {
            world.drain(0, 1);
            world.drain(1, 0);
        }
        if component.round().unwrap().settled >= barrier {
            assert!(round >= 5 && !component.world().differs(NEW));
            return;
        }
    }
    panic!("the barrier was not settled");
}
