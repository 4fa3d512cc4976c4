//! `starling prolong`: gives a value a new lifetime, without sending the value.

use std::time::Duration;

use hyper::Method;

use super::{ALL, ConditionArgs, Exit, Failure, KeyArgs, Request, failure, output_of_write};

/// Arguments of `starling prolong`.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct ProlongArgs {
    #[command(flatten)]
    at: KeyArgs,
    /// Seconds from now on after which the value expires
    seconds: u64,
    /// Replicas that must ack: one, quorum, all, each, global or a number
    #[arg(long, value_name = "W")]
    w: Option<String>,
    /// Causal context of a get: do it only if the value is still that one [default: any value]
    #[arg(long, value_name = "TOKEN")]
    context: Option<String>,
    #[command(flatten)]
    condition: ConditionArgs,
}

pub(in crate::cli) fn prolong(args: &ProlongArgs) -> Result<Exit, Failure> {
    let own = [("w", args.w.clone()), ("ttl", Some(args.seconds.to_string()))];
    let request = Request::new(Method::PATCH, args.at.target(&own));
    let context = args.context.clone().unwrap_or_else(|| ALL.to_owned());
    let request = request.with_context(Some(context));
    let (answer, _) = args.at.send(request, args.condition.headers(), Duration::ZERO)?;
    if answer.status != 200 {
        return Err(failure(&format!("cannot prolong {}", args.at.name()), &answer));
    }
    output_of_write(&args.at, "prolong", "prolonged", &answer)?.print()
}
