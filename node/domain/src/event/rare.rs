//! Buggify points. A seed decides on each in this order, so a new one goes at the end.

super::events! {
    [Rare]
    RareBackgroundFull "acts as if it had no room for background work";
    RareCacheMiss "misses its block cache on purpose";
    RareEarlyFallback "asks a fallback early";
    RareEarlyFlush "seals its memtable early";
    RareEarlyForgetting "forgets a member early";
    RareEarlyReread "asks one more replica early";
    RareLateCollection "delays the collection of tombstones";
    RareLateCopy "delays a copy of a write";
    RareLateHintEnd "delays the end of a hint";
    RareLateInstall "delays the use of new tables";
    RareLateRepair "delays a read repair";
    RareLateVote "delays a vote on a register";
    RareNewManifest "begins a new manifest early";
    RareNewSegment "begins a new segment of its log early";
    RareRivalProposer "proposes though another node should";
    RareSlowExchange "slows an exchange down";
    RareSlowFlush "slows a flush down";
    RareSlowHandOver "slows the handover of a replica down";
    RareSmallBatch "ends a batch early";
    RareDeepLevels "compacts into more levels, as with much data";
    RareFewOpenTables "keeps few files of tables open";
    RareNeedlessPing "has a member pinged that is not silent";
    RareSmallPages "reads its storage in small pages";
    RareSmallSteps "walks its memtables and hints in small steps";
    RareSmallPieces "reads and writes files in small pieces";
    RareSmallTables "keeps few entries in tables that only save work";
    RareFewLocks "has few locks for all keys";
    RareSmallCollections "collects few tombstones in a round";
    RareFewPartitions "names few partitions in a message";
    RareSmallListings "ends the pages of listings early";
    RareSmallLeaves "builds deep Merkle trees";
    RareShortKeyLists "lists few keys in a message of an exchange";
    RareSmallExchanges "sends few objects in a message of an exchange";
    RareFewHashes "sends few hashes in a message of an exchange";
    RareFewCandidates "remembers few keys for the collection of tombstones";
}
