//! Steps as bars over one axis of time.

use std::fmt::Write;

/// Characters of the axis.
const WIDTH: usize = 40;

/// One step.
pub struct Bar<'a> {
    pub name: &'a str,
    pub state: &'a str,
    /// From when to when, counted from the axis's beginning. `None`: it has not begun.
    pub seconds: Option<(f64, f64)>,
}

/// A line for each bar, and one for the axis.
pub fn draw(bars: &[Bar<'_>]) -> String {
    let ends = bars.iter().filter_map(|bar| Some(bar.seconds?.1));
    let total = ends.fold(0.0, f64::max);
    // Clocks of nodes differ, so a time may lie before the beginning: the cast makes that 0, as it does 0 / 0.
    let place = |seconds: f64| ((seconds / total * WIDTH as f64) as usize).min(WIDTH - 1);
    let names = bars
        .iter()
        .map(|bar| bar.name.chars().count())
        .max()
        .unwrap_or(0);
    let mut page = String::new();
    for Bar {
        name,
        state,
        seconds,
    } in bars
    {
        let mut line = ['·'; WIDTH];
        let mut took = String::new();
        if let Some((from, to)) = *seconds {
            let mark = match *state {
                "done" => '█',
                "failed" => '✗',
                _ => '░',
            };
            line[place(from)..=place(to.max(from))].fill(mark);
            took = format!(", {}", duration(to - from));
        }
        let _ = writeln!(
            page,
            "{name:names$}  {}  {state}{took}",
            String::from_iter(line)
        );
    }
    let _ = writeln!(
        page,
        "{:names$}  0{:>rest$}",
        "",
        duration(total),
        rest = WIDTH - 1
    );
    page
}

pub(super) fn duration(seconds: f64) -> String {
    match seconds.max(0.0) {
        seconds @ ..1.0 => format!("{:.0} ms", seconds * 1000.0),
        seconds @ ..120.0 => format!("{seconds:.1} s"),
        seconds @ ..7200.0 => format!("{:.1} min", seconds / 60.0),
        seconds => format!("{:.1} h", seconds / 3600.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_step_shows_and_one_that_has_not_begun_does_not() {
        let bar = |name, state, seconds| Bar {
            name,
            state,
            seconds,
        };
        let bars = [
            bar("charge", "done", Some((-0.001, 0.002))),
            bar("pack", "done", Some((0.002, 1.0))),
            bar("book", "failed", Some((1.0, 1.1))),
            bar("undo charge", "retrying", Some((1.5, 2.0))),
            bar("thank", "pending", None),
        ];
        let drawn = "\
charge       █·······································  done, 3 ms
pack         █████████████████████···················  done, 998 ms
book         ····················✗✗✗·················  failed, 100 ms
undo charge  ······························░░░░░░░░░░  retrying, 500 ms
thank        ········································  pending
             0                                  2.0 s
";
        assert_eq!(draw(&bars), drawn);
    }
}
