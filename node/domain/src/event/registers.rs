//! Linearizable registers.

use super::{Hash, Token, event, events};

events! {
    #![note(event::note)]
    [Trigger]
    BallotRefused { key: Token, refusals: u32 } "has its ballot for {key} refused";
    FloorRaised { floor: u64 } "raises the floor of its ballots";
    OwnWriteForgotten { key: Token } "cannot tell whether its proposal for {key} was chosen";
    OwnWriteFound { key: Token } "finds that its earlier proposal for {key} was chosen";
    ProposerGivenUp { key: Token } "gives up on a silent proposer of {key}";
    ProposerPassedOver { key: Token } "skips a proposer of {key} that does not respond";
    ProposerSlow { key: Token } "finds the proposer of {key} slow";
    RegisterUnsettled { key: Token } "needs a full round to read {key}";
    RoundRepeated { key: Token } "repeats a round for {key} under a new ring";
    VotesRecovered { partitions: u64, missing: usize }
        "recovered the votes of {partitions} partitions";

    [Counted]
    ProposerPreferred { key: Token } "passes a command for {key} on to an earlier proposer";

    [Step]
    HelpersCounted { helpers: u32 } "has copied lost votes from replicas: {helpers}";
    ProposalChosen { key: Token, proposal: Hash } "has its proposal for {key} chosen";
    ProposalHeld { key: Token, proposal: Hash } "accepts a proposal for {key}";
    RegisterVoted { partition: u32, request: u64 } "votes in partition {partition}";
    RoundBegun { key: Token, request: u64 } "begins a round for {key}";
    StandingGiven { partition: u32 } "helps to recover the votes of partition {partition}";
    ValueAdopted { key: Token } "takes a plain value of {key} as a proposal";
    VotingBegins "begins to vote";
}
