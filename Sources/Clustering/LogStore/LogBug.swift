/// The bugs that the simulator can plant in the node log, to test that its checks detect them.
package enum LogBug: Sendable {
    /// Compaction handles a liveness reply before the records that were submitted ahead of the reply are staged.
    case compactsBeforeStaging
    /// Compaction retires a segment without checking again, after copying, that none of its entries is live.
    case trustsLateAnswer
    /// The records of an election are not batched into one write.
    case syncsVotesAlone
}
