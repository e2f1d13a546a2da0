//! Every file in `scenarios` comes out as it expects.

use cluster_model::{Observer, Outcome, Scenario, run, svg};
use std::fs;
use std::path::Path;

struct NoClock;

impl Observer for NoClock {
    fn monotonic_nanos(&self) -> u64 {
        0
    }
}

fn outcome_of(text: &str) -> Result<(Scenario, Outcome), String> {
    let scenario = Scenario::parse(text)?;
    let outcome = run(&scenario, &mut NoClock)?;
    Ok((scenario, outcome))
}

#[test]
fn every_scenario_comes_out_as_it_expects() {
    let folder = Path::new("scenarios");
    let files: Vec<_> = fs::read_dir(folder).expect("the folder").collect();
    assert!(!files.is_empty());
    let mut failures = Vec::new();
    for file in files {
        let path = file.expect("a file").path();
        let text = fs::read_to_string(&path).expect("its text");
        let (scenario, outcome) = outcome_of(&text).expect("a valid scenario");
        let failed = outcome.failures(&scenario.expect).into_iter();
        failures.extend(failed.map(|why| format!("{}: {why}", path.display())));
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

const SMALL: &str = "
nodes = 3
shards = 60
quiet-seconds = 5
events = [{ at = 0, do.add-nodes = 3 }]
";

#[test]
fn what_is_not_as_expected_is_told() {
    let text = format!("{SMALL}expect = {{ copies = 0, nodes = [3, 3], load = 2.0 }}");
    let (scenario, outcome) = outcome_of(&text).expect("a valid scenario");
    let copies = outcome.phases[0].copies;
    assert_eq!(
        outcome.failures(&scenario.expect),
        [
            format!("copies is {copies}, and was to be at most 0"),
            "nodes is [6, 6], and was to be [3, 3]".to_owned()
        ]
    );
}

#[test]
fn a_scenario_gives_the_same_chart_each_time() {
    let chart = || svg(&outcome_of(SMALL).expect("a valid scenario").1).expect("a chart");
    assert_eq!(chart(), chart());
    assert!(chart().contains("× the minimum, 0 moves after balance"));
}

#[test]
fn a_cluster_that_is_lost_as_a_whole_lacks_all_its_shards() {
    let text = "nodes = 3\nshards = 9\nevents = [{ at = 1, do.lose-nodes = 5 }]";
    assert_eq!(
        outcome_of(text).expect("a valid scenario").1.short_shards,
        9
    );
}

#[test]
fn wrong_values_are_refused_by_name() {
    for (text, said) in [
        (
            "nodes = 2\ncopies = 3",
            "copies is 3, and must be from 1 to 2",
        ),
        (
            "events = [{ at = 300000, do.add-nodes = 1 }]",
            "not reached",
        ),
        ("noise = nan", "noise is NaN"),
        ("machines = []", "the number of machines is 0"),
        ("node = 3", "unknown field `node`"),
        ("strategy = 'fair'", "there are load, even and hash"),
        ("events = [{ at = 0, do.lose-zone = 4 }]", "lose-zone is 4"),
        ("scaling.busy = { kind = 'manual' }", "scaling.busy: "),
    ] {
        let error = outcome_of(text).expect_err(text);
        assert!(error.contains(said), "{error}");
    }
}
