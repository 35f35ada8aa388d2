/// A rule of the node log that the simulator breaks on purpose.
package enum LogBug: Sendable {
    /// Compaction advances before the records that have arrived with its answer are staged.
    case compactsBeforeStaging
    /// Compaction retires a segment by the answers from before its copies, without asking again.
    case trustsLateAnswer
    /// The records of an election are not gathered into one write.
    case syncsVotesAlone
}
