//! The HTML report, opened in a browser: every figure renders and nothing is logged, for any kind
//! of run and any user-chosen names.

use crate::browser::{RenderedPage, open};
use crate::large_run::{self, Size};
use crate::sandbox::Sandbox;
use std::fs;
use wallaby::wallaby_core::space::Domain;

/// A script that interacts with the page as a reader would.
const PROBE: &str = include_str!("report/probe.js");

/// The maximum size of a large run's report.
const BYTES_MAX: u64 = 8_000_000;

/// Asserts that all figures rendered without errors.
#[track_caller]
fn assert_rendered(shown: &RenderedPage, figures: u64) {
    assert_eq!(shown.attribute("data-errors"), "");
    assert_eq!(shown.console, "");
    assert_eq!((shown.number("data-drawn"), shown.number("data-figures")), (figures, figures));
}

/// Runs the study with these arguments and opens its page.
fn page_of(sandbox: &Sandbox, arguments: &[&str]) -> Option<RenderedPage> {
    sandbox.run("run", arguments);
    open(&sandbox.path("run/report.html"))
}

#[test]
fn report_of_a_finished_run_renders_every_figure() {
    let sandbox = Sandbox::new();
    let Some(shown) = page_of(&sandbox, &[]) else { return };
    assert_rendered(&shown, 6);
    assert!(shown.document.contains("<h1 id=\"name\">small</h1>"));
    assert_eq!(shown.document.matches("<tr data-trial=").count(), 6);
}

#[test]
fn report_responds_to_hover_click_sort_and_zoom() {
    let sandbox = Sandbox::new();
    sandbox.study("run", &[]).faults("delay:5").finish().expect(0);
    let page = sandbox.read("run/report.html");
    // Inject the probe into the scope of the page's own scripts.
    let (before, after) = page.rsplit_once("// All of it is shown.\n").unwrap();
    sandbox.write("probed.html", format!("{before}{PROBE}{after}"));
    let Some(shown) = open(&sandbox.path("probed.html")) else { return };
    assert_rendered(&shown, 6);
    assert_eq!(shown.attribute("data-probed"), "yes");
    let probed = |name: &str| shown.attribute(&format!("data-{name}"));
    let curve = format!("trial {}, completed", probed("curve-trial"));
    assert!(
        probed("curve").starts_with(&curve) && probed("curve").contains("accuracy by epoch: "),
        "{shown:?}"
    );
    for name in ["history", "parallel", "over-time", "against"] {
        assert!(probed(name).starts_with("trial "), "{name}: {:?}", probed(name));
    }
    assert!(probed("over-time").contains("epoch 1: "), "{:?}", probed("over-time"));
    assert!(probed("unit").starts_with(probed("unit-head")), "{:?}", probed("unit"));
    for part in ["loss ", "slot ", " ms from ", "attempt 1 (term ", "assignment "] {
        assert!(probed("unit").contains(part), "{part:?} is not in {:?}", probed("unit"));
    }
    assert_eq!(probed("unit-marked"), probed("unit-trial"));
    assert!(shown.number("data-bars-zoomed") < shown.number("data-bars-before"));
    for name in ["row-marked", "row-unmarked", "button-marked"] {
        assert_eq!(probed(name), "true", "{name}");
    }
    assert_eq!((probed("sorted"), probed("sorted-down")), ("0 1 2 3 4 5", "5 4 3 2 1 0"));
    let described = "Optimisation history | Learning curves | Parallel coordinates | \
                     Empirical distribution (EDF) | Slice plots: learning_rate | Timeline";
    assert_eq!(probed("described"), described);
    assert_eq!(shown.number("data-head-cells"), 7);
}

#[test]
fn report_loads_no_external_resources() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    let page = sandbox.read("run/report.html");
    for reference in ["src=", "<link", "@import", "fetch(\"", "url(http"] {
        let ours = page.split("</style>").map(|part| part.split("<script>").next().unwrap());
        assert!(!ours.into_iter().any(|part| part.contains(reference)), "{reference}");
    }
}

#[test]
fn report_is_written_to_the_requested_path() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    let first = sandbox.read("run/report.html");
    fs::remove_file(sandbox.path("run/report.html")).unwrap();
    let report = sandbox.wallaby(&["report", "run"]).finish().expect(0);
    assert_eq!(report.out, "run/report.html\n");
    assert_eq!(sandbox.read("run/report.html"), first);
    sandbox.wallaby(&["report", "run", "--out", "else.html"]).finish().expect(0);
    assert_eq!(sandbox.read("else.html"), first);
    let rejected = sandbox.wallaby(&["report", "run", "--out", "no/where.html"]).finish();
    rejected.expect(2).expect_stderr("no/where.html");
    sandbox.wallaby(&["report", "nothing"]).finish().expect(6);
}

#[test]
fn reports_of_unusual_runs_render() {
    for arguments in [
        ["--set", "budget.trials=1", "--set", "budget.epochs=1"].as_slice(),
        &["--set", "run.order=free", "--set", "search.policy=asha", "--slots", "3"],
        &["--set", "search.space.activation=[\"relu\",\"gelu\"]", "--set", "data.partitions=1"],
    ] {
        let sandbox = Sandbox::new();
        let Some(shown) = page_of(&sandbox, arguments) else { return };
        let figures = match arguments {
            [_, activation, ..] if activation.contains("activation") => 7,
            // Two more figures: the number of trials at each rung, and their scores there. A distribution needs
            // two completed trials, and the order of their results decides how many complete.
            [_, _, _, policy, ..] if policy.contains("asha") => {
                7 + u64::from(sandbox.read("run/trials.csv").matches(",completed,").count() > 1)
            }
            // A single result has neither a distribution nor learning curves.
            _ => 4,
        };
        assert_rendered(&shown, figures);
    }
}

#[test]
fn failed_attempts_and_trials_are_shown() {
    let sandbox = Sandbox::new();
    sandbox.study("run", &[]).faults("panic:2:2,panic:4").finish().expect(0);
    let Some(shown) = open(&sandbox.path("run/report.html")) else { return };
    assert_rendered(&shown, 6);
    assert!(shown.document.contains("class=\"failed\""));
    assert!(shown.document.contains(">failed: "), "the reason stands in the cell");
    assert!(shown.document.contains("id=\"failures\" class=\"has-failures\""));
}

#[test]
fn report_without_any_result_renders() {
    let sandbox = Sandbox::new();
    let faults = "panic:0,panic:1,panic:2,panic:3,panic:4,panic:5";
    sandbox.study("run", &[]).faults(faults).finish().expect(9);
    let Some(shown) = open(&sandbox.path("run/report.html")) else { return };
    assert_rendered(&shown, 3);
    assert!(shown.document.contains("no trial has a result"));
}

#[test]
fn html_in_names_is_escaped() {
    let sandbox = Sandbox::new();
    let hostile = "</script><b>bold</b><script>throw 1</script><!--<script>";
    let size = Size { trials: 4, epochs: 2, partitions: 3, slots: 4 };
    large_run::write(&sandbox, "hostile", size, |creation| {
        creation.spec.name = hostile.to_owned();
        let choices = Domain::Choice(vec![hostile.into(), "plain".into()]);
        creation.spec.search.space.domains.insert(hostile.to_owned(), choices);
    });
    sandbox.wallaby(&["report", "hostile"]).finish().expect(0);
    let Some(shown) = open(&sandbox.path("hostile/report.html")) else { return };
    assert_rendered(&shown, 10);
    assert!(!shown.document.contains("<b>bold"));
    assert!(shown.document.contains("&lt;b&gt;bold"));
}

#[test]
fn a_thousand_trials_and_a_hundred_thousand_units_stay_small() {
    let sandbox = Sandbox::new();
    let size = Size { trials: 1000, epochs: 4, partitions: 24, slots: 20 };
    large_run::write(&sandbox, "large", size, |_| {});
    sandbox.wallaby(&["report", "large"]).finish().expect(0);
    let page = sandbox.path("large/report.html");
    let bytes = fs::metadata(&page).unwrap().len();
    assert!(bytes <= BYTES_MAX, "{bytes} bytes");
    let Some(shown) = open(&page) else { return };
    // Includes hyperparameter importance and a plot of two hyperparameters together.
    assert_rendered(&shown, 11);
}
