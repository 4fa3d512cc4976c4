//! Shows a plan: what each node holds now and then, and what moves.

use std::time::Duration;

pub(super) use starling_api::change::Plan;

use starling_text::shell;

use super::super::datacenters::{are_several, copies_in};
use super::super::node_url::NodeUrl;
use super::super::program;
use super::super::status::{duration, size};
use super::super::table::aligned;
use super::DEFAULT_NODE;
use crate::service::ring::commit::Asked;

/// With three copies, one machine may die: no data is lost, and requests go on.
const USUAL_COPIES: u64 = 3;

/// Returns the plan as a table, with what it costs.
pub(super) fn page(plan: &Plan, asked: &Asked) -> String {
    let Plan { after, ring, partitions, moves, .. } = plan;
    let is_one = !has_several_datacenters(plan);
    let copies = match is_one {
        true => format!("{} of each", counted_copies(plan.copies)),
        false => copies_in(&plan.datacenters),
    };
    let mut page = format!("ring {after} → {ring}: {partitions} partitions, {copies}\n\n");
    page += &table(plan);
    let moved = format!("{} of partitions", counted_copies(*moves));
    if plan.moves == 0 {
        page += "\nno data moves\n";
    } else {
        let size = size(plan.moves_bytes);
        page += &format!("\nmoves {moved}, about {size}{}\n", time(plan));
        page += "requests go on meanwhile, and no copy is given up before its successor is whole\n";
    }
    if plan.partitions_lost > 0 {
        let lost = plan.partitions_lost;
        page += &format!(
            "LOST FOR EVER: all keys of {lost} partitions, of which the lost nodes had all copies\n"
        );
    }
    if plan.partitions_at_risk > 0 {
        let count = plan.partitions_at_risk;
        page += &format!(
            "MAY BE LOST: in {count} partitions, writes that only the nodes which are gone have acked\n"
        );
    }
    if !asked.without.is_empty() {
        let absent = asked.without.join(", ");
        page += &format!("MAY BE LOST: ring changes that are known only to {absent}\n");
    }
    for share in &plan.nodes {
        if let Some(free) = share.free_bytes.filter(|free| *free < share.receives_bytes) {
            let (name, free) = (&share.name, size(free));
            page += &format!("NO ROOM: {name} has only {free} free, and the change would stall\n");
        }
    }
    let nodes = plan.nodes.iter().filter(|share| !share.leaves).count() as u64;
    let wanted = nodes.min(USUAL_COPIES);
    if asked.copies.is_none() && plan.copies < wanted && is_one {
        page += &format!("with --copies {wanted} a machine may die, and all data is still there\n");
    }
    if plan.open {
        page += "data of the change before still moves, and goes on from there\n";
    }
    page
}

fn has_several_datacenters(plan: &Plan) -> bool {
    are_several(plan.nodes.iter().map(|share| &share.datacenter))
}

/// Says how long it takes. Small partitions take longer than their bytes, and clients go first.
fn time(plan: &Plan) -> String {
    let most = plan.nodes.iter().map(|share| share.receives_bytes).max().unwrap_or_default();
    if plan.bytes_per_s == 0 {
        return String::new();
    }
    let seconds = most.div_ceil(plan.bytes_per_s).max(1);
    let rate = size(plan.bytes_per_s);
    let time = duration(Duration::from_secs(seconds));
    format!(": {time} or more, at up to {rate}/s a node")
}

fn table(plan: &Plan) -> String {
    let rows = plan.nodes.iter().map(|share| {
        let weight = if share.leaves { "-".to_owned() } else { share.vnodes.to_string() };
        let leaves = if share.leaves { ", leaves" } else { "" };
        let receives = match share.receives {
            0 => "-".to_owned(),
            _ => size(share.receives_bytes),
        };
        let holds = format!("{} → {}{leaves}", share.now, share.then);
        let datacenter = share.datacenter.clone();
        vec![share.name.clone(), datacenter, share.zone.clone(), weight, holds, receives]
    });
    let head = ["NODE", "DATACENTER", "ZONE", "WEIGHT", "PARTITIONS", "RECEIVES"];
    let head = head.map(str::to_owned).to_vec();
    let mut rows: Vec<Vec<String>> = std::iter::once(head).chain(rows).collect();
    if !has_several_datacenters(plan) {
        rows.iter_mut().for_each(|row| drop(row.remove(1)));
    }
    aligned(&rows)
}

/// Returns the command that commits exactly this plan.
pub(super) fn command(plan: &Plan, asked: &Asked, node: &NodeUrl) -> String {
    let Plan { after, digest, .. } = plan;
    let program = program();
    let mut line = format!("{program} cluster commit --after {after} --digest {digest}");
    let mut add = |option: &str, values: Vec<String>| {
        if !values.is_empty() {
            line += &format!(" --{option} {}", shell::quote(&values.join(",")));
        }
    };
    add("join", asked.join.clone());
    add("leave", asked.leave.clone());
    add("remove", asked.remove.clone());
    add("lost", asked.lost.clone());
    add("without", asked.without.clone());
    add("replace", asked.replace.iter().map(|(old, new)| format!("{old}={new}")).collect());
    add("weight", asked.weight.iter().map(|(name, value)| format!("{name}={value}")).collect());
    add("zone", asked.zone.iter().map(|(name, value)| format!("{name}={value}")).collect());
    let datacenter = asked.datacenter.iter().map(|name| format!("{name}=")).collect::<String>();
    add("copies", asked.copies.iter().map(|count| format!("{datacenter}{count}")).collect());
    if asked.fewer_zones {
        line += " --fewer-zones";
    }
    if node.to_string() != DEFAULT_NODE {
        line += &format!(" --node {}", shell::quote(&node.to_string()));
    }
    line
}

fn counted_copies(count: u64) -> String {
    if count == 1 { "1 copy".to_owned() } else { format!("{count} copies") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_shows_what_moves_and_how_to_do_it() {
        let body = r#"{"after":7,"ring":8,"digest":"3fa9","copies":3,"partitions":1024,"moves":1024,
            "moves_bytes":61000000000,"bytes_per_s":25000000,"open":false,"nodes":[
            {"name":"n1","zone":"a","vnodes":256,"now":1024,"then":1024},
            {"name":"n2","zone":"b","vnodes":0,"now":1024,"then":0,"leaves":true},
            {"name":"n4","zone":"b","vnodes":256,"now":0,"then":1024,"receives":1024,
             "receives_bytes":61000000000}]}"#;
        let plan: Plan = serde_json::from_str(body).unwrap();
        insta::assert_snapshot!(super::page(&plan, &Asked::default()), @"
        ring 7 → 8: 1024 partitions, 3 copies of each

        NODE  ZONE  WEIGHT  PARTITIONS        RECEIVES
        n1    a     256     1024 → 1024       -
        n2    b     -       1024 → 0, leaves  -
        n4    b     256     0 → 1024          56.8 GiB

        moves 1024 copies of partitions, about 56.8 GiB: 40 min 40 s or more, at up to 23.8 MiB/s a node
        requests go on meanwhile, and no copy is given up before its successor is whole
        ");
        let asked = Asked {
            join: vec!["n4".to_owned(), "n5".to_owned()],
            leave: vec!["n2".to_owned()],
            zone: [("n3".to_owned(), "b".to_owned())].into(),
            ..Asked::default()
        };
        let command = super::command(&plan, &asked, &"10.0.0.1:8001".parse().unwrap());
        let (_, arguments) = command.split_once(" cluster ").unwrap();
        insta::assert_snapshot!(arguments, @"commit --after 7 --digest 3fa9 --join n4,n5 --leave n2 --zone n3=b --node http://10.0.0.1:8001");
        let datacenters = [("east".to_owned(), 3), ("west".to_owned(), 2)].into();
        let mut wide: Plan = serde_json::from_str(body).unwrap();
        wide.datacenters = datacenters;
        for (share, name) in wide.nodes.iter_mut().zip(["east", "east", "west"]) {
            share.datacenter = name.to_owned();
        }
        let page = super::page(&wide, &Asked::default());
        insta::assert_snapshot!(page.split("\n\nmoves").next().unwrap(), @"
        ring 7 → 8: 1024 partitions, 3 copies in east, 2 in west

        NODE  DATACENTER  ZONE  WEIGHT  PARTITIONS        RECEIVES
        n1    east        a     256     1024 → 1024       -
        n2    east        b     -       1024 → 0, leaves  -
        n4    west        b     256     0 → 1024          56.8 GiB
        ");
        let nothing = Plan { moves: 0, open: true, ..plan };
        insta::assert_snapshot!(super::page(&nothing, &Asked::default()).split("\n\n").last().unwrap(), @"
        no data moves
        data of the change before still moves, and goes on from there
        ");
    }
}
