//! `cargo sim staleness`: measures how stale reads are, in one datacenter and in another one. See
//! `staleness` and `regions` in [`crate::measure`].

use super::StalenessArguments;

use starling_harness::report::Verdict;

use crate::measure::regions::{self, DISTANCES, Measured};
use crate::measure::staleness::{self, PAUSES_US, ROWS, Staleness};
use crate::output;

/// Runs the measurements and prints their tables.
pub(super) fn staleness(arguments: &StalenessArguments) -> u8 {
    let StalenessArguments { writes, seed } = *arguments;
    let asked = Staleness { seed, writes };
    match share_of_fresh(asked).and_then(|verdict| ages(asked).map(|()| verdict)) {
        Ok(verdict) => verdict.exit_code(),
        Err(error) => {
            output::line(&error);
            Verdict::Harness.exit_code()
        }
    }
}

/// The share of reads in one datacenter that see the last write.
fn share_of_fresh(asked: Staleness) -> Result<Verdict, String> {
    let writes = asked.writes;
    let measured = staleness::run(asked)?;
    output::line(&format!(
        "share of reads that see the last acked write; 3 owners, N=3, {writes} writes each, \
         one-way delays between nodes: LNKD-SSD"
    ));
    let mut head = "read so long after the ack ".to_owned();
    PAUSES_US.iter().for_each(|pause| head.push_str(&format!("{:>10}", ms(*pause))));
    output::line(&head);
    let mut strict = true;
    for ((row, fresh), put_us) in ROWS.iter().zip(&measured.fresh).zip(&measured.put_us) {
        let mut line = format!("{:<27}", row.name);
        for seen in fresh {
            line.push_str(&format!("{:>8.2} %", 100.0 * f64::from(*seen) / f64::from(writes)));
        }
        output::line(&format!("{line}   p50 of a write {}", ms(*put_us)));
        strict &= !row.strict || fresh.iter().all(|seen| *seen == writes);
    }
    Ok(if strict { Verdict::Ok } else { Verdict::Safety })
}

/// The age of reads in another datacenter, and what writes cost.
fn ages(asked: Staleness) -> Result<(), String> {
    // Each write is read many times.
    let asked = Staleness { writes: asked.writes.div_ceil(10), ..asked };
    output::line(
        "\nreads with r=local in another datacenter, after writes of 1,000 bytes here; N=3 in each",
    );
    let head = ["", "loss", "behind p50", "p99", "write p50", "p99", "traffic"];
    let [name, rest @ ..] = head;
    let cells = |cells: [String; 6]| cells.map(|cell| format!("{cell:>11}")).concat();
    output::line(&format!("{name:<22}{}", cells(rest.map(str::to_owned))));
    for distance in DISTANCES {
        let Measured { age_us, put_us, traffic } = regions::run(asked, distance)?;
        let line = cells([
            format!("{} %", 100.0 * distance.loss),
            ms(age_us.0),
            ms(age_us.1),
            ms(put_us.0),
            ms(put_us.1),
            format!("{traffic:.2}"),
        ]);
        output::line(&format!("{:<22}{line}", distance.name));
    }
    Ok(())
}

fn ms(us: u64) -> String {
    format!("{}.{} ms", us / 1_000, us / 100 % 10)
}
