use super::*;

const MILLIS: fn(u64) -> Duration = Duration::from_millis;

struct Fixture {
    view: MembershipView,
    start: Instant,
}

impl Fixture {
    fn new() -> Fixture {
        let own = member("me", 1, &[]);
        Fixture { view: MembershipView::new(own), start: Instant::now() }
    }

    fn at(&mut self, millis: u64, observations: &[Observation]) -> Vec<MembershipChange> {
        self.view.update(self.start + MILLIS(millis), observations.to_vec())
    }

    fn liveness(&self, name: &str) -> Option<(u64, Liveness)> {
        let members = self.view.members();
        let found = members.into_iter().find(|(member, _)| member.name == name);
        found.map(|(member, liveness)| (member.incarnation_number, liveness))
    }
}

fn member(name: &str, incarnation_number: u64, values: &[(&str, &str)]) -> Member {
    let values = values.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    Member {
        name: name.to_owned(),
        incarnation_number,
        address: format!("{name}:1"),
        values: values.collect(),
    }
}

fn observed(
    name: &str,
    incarnation_number: u64,
    live: bool,
    values: &[(&str, &str)],
) -> Observation {
    let mut all = member(name, incarnation_number, values).values;
    all.insert(ADDRESS_KEY.to_owned(), format!("{name}:1"));
    Observation {
        name: name.to_owned(),
        incarnation_number,
        live,
        heartbeat: 1,
        version: 1,
        values: Some(all),
    }
}

fn alive(name: &str, incarnation_number: u64) -> Observation {
    observed(name, incarnation_number, true, &[])
}

fn dead(name: &str, incarnation_number: u64) -> Observation {
    observed(name, incarnation_number, false, &[])
}

fn joined(name: &str, incarnation_number: u64) -> MembershipChange {
    MembershipChange::Joined(member(name, incarnation_number, &[]))
}

fn suspected(name: &str, incarnation_number: u64) -> MembershipChange {
    MembershipChange::Suspected { name: name.to_owned(), incarnation_number }
}

fn trusted(name: &str, incarnation_number: u64) -> MembershipChange {
    MembershipChange::Trusted { name: name.to_owned(), incarnation_number }
}

fn left(name: &str, incarnation_number: u64) -> MembershipChange {
    MembershipChange::Left { name: name.to_owned(), incarnation_number }
}

#[test]
fn a_silent_member_is_suspected_and_after_three_quarters_of_a_second_it_has_left() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.at(0, &[alive("a", 5)]), [joined("a", 5)]);
    assert_eq!(fixture.at(50, &[alive("a", 5)]), []);
    assert_eq!(fixture.at(1000, &[dead("a", 5)]), [suspected("a", 5)]);
    assert_eq!(fixture.liveness("a"), Some((5, Liveness::Suspected)));
    assert_eq!(fixture.at(1749, &[dead("a", 5)]), []);
    assert_eq!(fixture.at(1750, &[dead("a", 5)]), [left("a", 5)]);
    assert_eq!(fixture.at(2050, &[dead("a", 5)]), []);
    assert_eq!(fixture.liveness("a"), Some((5, Liveness::Left)));
}

#[test]
fn a_suspected_member_that_is_heard_again_is_trusted() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5)]);
    assert_eq!(fixture.at(10, &[dead("a", 5)]), [suspected("a", 5)]);
    assert_eq!(fixture.at(500, &[alive("a", 5)]), [trusted("a", 5)]);
    assert_eq!(fixture.at(600, &[dead("a", 5)]), [suspected("a", 5)]);
    assert_eq!(fixture.at(1100, &[dead("a", 5)]), []);
}

#[test]
fn a_heartbeat_puts_off_leaving_but_does_not_end_suspicion() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5)]);
    fixture.at(10, &[dead("a", 5)]);
    let beat = Observation { heartbeat: 2, ..dead("a", 5) };
    assert_eq!(fixture.at(600, std::slice::from_ref(&beat)), []);
    assert_eq!(fixture.at(1349, std::slice::from_ref(&beat)), []);
    assert_eq!(fixture.at(1350, &[beat]), [left("a", 5)]);
}

#[test]
fn incarnation_that_returns_after_it_left_joins_again() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5)]);
    fixture.at(10, &[dead("a", 5)]);
    assert_eq!(fixture.at(1010, &[dead("a", 5)]), [left("a", 5)]);
    assert_eq!(fixture.at(9000, &[alive("a", 5)]), [joined("a", 5)]);
}

#[test]
fn explicit_leave_is_immediate_and_permanent() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5)]);
    let leaving = observed("a", 5, true, &[(STATE_KEY, LEFT)]);
    assert_eq!(fixture.at(10, std::slice::from_ref(&leaving)), [left("a", 5)]);
    assert_eq!(fixture.at(5000, &[leaving]), []);
}

#[test]
fn values_that_arrive_with_a_leave_are_reported_before_it() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5)]);
    let last = [("done", "yes"), (STATE_KEY, LEFT)];
    let updated = MembershipChange::Updated(member("a", 5, &last));
    assert_eq!(fixture.at(10, &[observed("a", 5, true, &last)]), [updated, left("a", 5)]);
}

#[test]
fn other_states_than_left_mean_nothing() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5)]);
    let draining = [(STATE_KEY, "draining")];
    let updated = MembershipChange::Updated(member("a", 5, &draining));
    assert_eq!(fixture.at(10, &[observed("a", 5, true, &draining)]), [updated]);
}

#[test]
fn newer_incarnation_replaces_the_older_at_once() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5)]);
    let both = [alive("a", 6), alive("a", 5)];
    assert_eq!(fixture.at(10, &both), [left("a", 5), joined("a", 6)]);
    assert_eq!(fixture.at(20, &both), []);
    assert_eq!(fixture.liveness("a"), Some((6, Liveness::Alive)));
}

#[test]
fn newest_live_incarnation_wins_when_first_seen_together() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.at(0, &[alive("a", 6), alive("a", 5), dead("a", 7)]), [joined("a", 6)]);
}

#[test]
fn older_incarnation_wins_only_after_the_newer_has_been_gone_for_long() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5)]);
    let restarted_with_a_clock_set_back = [dead("a", 5), alive("a", 3)];
    assert_eq!(fixture.at(10, &restarted_with_a_clock_set_back), [suspected("a", 5)]);
    assert_eq!(fixture.at(1010, &restarted_with_a_clock_set_back), [left("a", 5)]);
    assert_eq!(fixture.at(3009, &restarted_with_a_clock_set_back), []);
    assert_eq!(fixture.at(3010, &restarted_with_a_clock_set_back), [joined("a", 3)]);
}

#[test]
fn no_member_is_suspected_for_two_seconds_after_a_stall() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5), alive("b", 5)]);
    fixture.at(10, &[dead("a", 5), alive("b", 5)]);
    let woken = fixture.start + MILLIS(60_000);
    let both = [dead("a", 5), dead("b", 5)];
    fixture.view.suspend_failure_detection(woken);
    assert_eq!(fixture.at(60_000, &both), []);
    assert_eq!(fixture.at(61_999, &both), []);
    assert_eq!(fixture.at(62_000, &both), [suspected("b", 5)]);
    assert_eq!(fixture.at(63_000, &both), [left("a", 5), left("b", 5)]);
}

#[test]
fn leaves_and_newer_incarnations_still_count_after_a_stall() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5), alive("b", 5)]);
    fixture.view.suspend_failure_detection(fixture.start);
    let leaving = observed("a", 5, false, &[(STATE_KEY, LEFT)]);
    let changes = fixture.at(10, &[leaving, dead("b", 5), alive("b", 6)]);
    assert_eq!(changes, [left("a", 5), left("b", 5), joined("b", 6)]);
}

#[test]
fn no_member_joins_before_its_address_is_known() {
    let mut fixture = Fixture::new();
    let nameless = Observation { values: Some(BTreeMap::new()), ..alive("a", 5) };
    assert_eq!(fixture.at(0, &[nameless]), []);
    assert_eq!(fixture.at(10, &[alive("a", 5)]), [joined("a", 5)]);
}

#[test]
fn values_are_read_again_only_when_their_version_moves() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5)]);
    assert_eq!(fixture.view.version("a", 5), Some(1));
    assert_eq!(fixture.view.version("a", 6), None);
    assert_eq!(fixture.at(10, &[Observation { values: None, ..alive("a", 5) }]), []);
    let next = Observation { version: 2, ..observed("a", 5, true, &[("slots", "4")]) };
    let updated = MembershipChange::Updated(member("a", 5, &[("slots", "4")]));
    assert_eq!(fixture.at(20, &[next]), [updated]);
    assert_eq!(fixture.view.version("a", 5), Some(2));
}

#[test]
fn forgotten_member_has_left_and_is_no_longer_listed() {
    let mut fixture = Fixture::new();
    fixture.at(0, &[alive("a", 5), alive("b", 5)]);
    assert_eq!(fixture.at(10, &[alive("b", 5)]), [left("a", 5)]);
    assert_eq!(fixture.liveness("a"), None);
    assert_eq!(fixture.at(20, &[alive("b", 5)]), []);
}

#[test]
fn other_incarnations_of_the_own_name_are_conflicts_and_not_members() {
    let mut fixture = Fixture::new();
    let conflict = MembershipChange::NameConflict(member("me", 2, &[]));
    assert_eq!(fixture.at(0, &[alive("me", 2), dead("me", 0)]), [conflict]);
    let update = observed("me", 1, true, &[("slots", "4")]);
    let updated = MembershipChange::Updated(member("me", 1, &[("slots", "4")]));
    assert_eq!(fixture.at(10, &[update]), [updated]);
    assert_eq!(fixture.view.members().len(), 1);
}

#[test]
fn live_node_keeps_its_name_unless_it_has_restarted() {
    let mut fixture = Fixture::new();
    let of = |incarnation_number, live, node| {
        observed("a", incarnation_number, live, &[(NODE_KEY, node)])
    };
    fixture.at(0, &[of(5, true, "1")]);
    assert_eq!(fixture.at(10, &[of(5, true, "1"), of(6, true, "2")]), []);
    let restarted = [MembershipChange::Left { name: "a".to_owned(), incarnation_number: 5 }];
    let restarted: Vec<MembershipChange> = restarted
        .into_iter()
        .chain([MembershipChange::Joined(member("a", 7, &[(NODE_KEY, "1")]))])
        .collect();
    assert_eq!(fixture.at(20, &[of(5, true, "1"), of(6, true, "2"), of(7, true, "1")]), restarted);
    fixture.at(30, &[of(7, false, "1"), of(8, true, "2")]);
    let taken = [left("a", 7), MembershipChange::Joined(member("a", 8, &[(NODE_KEY, "2")]))];
    assert_eq!(fixture.at(2_000, &[of(7, false, "1"), of(8, true, "2")]), taken);
}

#[test]
fn name_conflict_is_reported_once() {
    let mut fixture = Fixture::new();
    let other = observed("me", 7, true, &[(NODE_KEY, "2")]);
    let conflict = MembershipChange::NameConflict(member("me", 7, &[(NODE_KEY, "2")]));
    assert_eq!(fixture.at(0, std::slice::from_ref(&other)), [conflict]);
    assert_eq!(fixture.at(10, &[other]), []);
}

#[test]
fn nodes_of_another_cluster_are_ignored_whatever_their_names() {
    let of = |name, incarnation_number, cluster, more: &[(&str, &str)]| {
        let values = [&[(CLUSTER_KEY, cluster), (BOOTSTRAPPED_KEY, BOOTSTRAPPED)], more].concat();
        observed(name, incarnation_number, true, &values)
    };
    let mut fixture = Fixture::new();
    let foreign_nodes = [of("me", 9, "2", &[]), of("a", 9, "2", &[])];
    let joined = |change: &&MembershipChange| matches!(change, MembershipChange::Joined(_));
    let changes = fixture.at(0, &foreign_nodes);
    assert_eq!(changes.iter().filter(joined).count(), 1, "without a cluster it may join them");
    let me = observed("me", 1, true, &[(CLUSTER_KEY, "1"), (BOOTSTRAPPED_KEY, BOOTSTRAPPED)]);
    let me = Observation { version: 2, ..me };
    fixture.at(100, &[&[me], &foreign_nodes[..]].concat());
    assert_eq!(fixture.at(200, &[&[of("a", 3, "1", &[])], &foreign_nodes[..]].concat()).len(), 1);
    assert_eq!(
        fixture.liveness("a"),
        Some((3, Liveness::Alive)),
        "an older start, of this cluster"
    );
    let successor = of("b", 4, "3", &[(ANCESTORS_KEY, "1")]);
    fixture.at(300, &[of("a", 3, "1", &[]), successor]);
    assert_eq!(fixture.liveness("b"), Some((4, Liveness::Alive)), "it continues this cluster");
    let descendant = of("b", 5, "4", &[(ANCESTORS_KEY, "1,3")]);
    fixture.at(400, &[of("a", 3, "1", &[]), descendant]);
    assert_eq!(fixture.liveness("b"), Some((5, Liveness::Alive)), "after a second recovery too");
}
