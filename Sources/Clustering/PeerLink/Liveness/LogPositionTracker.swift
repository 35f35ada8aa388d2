package import Primitives

/// The last write-ahead log frame that one process of a node has reported as durable.
package struct ProcessLogPosition: Hashable, Sendable {
    package var incarnation: Incarnation
    package var frame: UInt64

    package init(incarnation: Incarnation, frame: UInt64) {
        self.incarnation = incarnation
        self.frame = frame
    }
}

/// Remembers how far the peers' logs were durable according to their heartbeats, and detects a process that reports
/// less than it did before. Such a process runs on a machine that was restored together with its memory.
///
/// The caller must pass the heartbeats of each process in the order in which they were sent. It reads from one
/// connection per node, and lets ``ConnectionOrder`` decide which one that is.
package struct LogPositionTracker: Sendable {
    /// How many successive processes are remembered for each data directory.
    private static let processLimit = 4

    /// For each data directory, the highest durable log frame that each recent process reported, oldest first.
    private var frames: [DirectoryID: [ProcessLogPosition]] = [:]
    /// For each data directory, the last process whose reported log position went backwards.
    private var rolledBackProcesses: [DirectoryID: Incarnation] = [:]

    package init() {}

    package mutating func heard(frame: UInt64, from process: PeerIdentity) {
        var processFrames = frames[process.directoryID] ?? []
        if let last = processFrames.last, last.incarnation >= process.incarnation {
            guard last.incarnation == process.incarnation else { return }
            if frame < last.frame { rolledBackProcesses[process.directoryID] = process.incarnation }
            guard frame > last.frame else { return }
            processFrames.removeLast()
        }
        processFrames.append(ProcessLogPosition(incarnation: process.incarnation, frame: frame))
        if processFrames.count > LogPositionTracker.processLimit { processFrames.removeFirst() }
        frames[process.directoryID] = processFrames
    }

    /// Returns the highest durable log frame that each recent process on a data directory reported, oldest first.
    package func frames(of directoryID: DirectoryID) -> [ProcessLogPosition] { frames[directoryID] ?? [] }

    /// Returns whether the process has reported a lower durable log position than in an earlier heartbeat.
    package func isRolledBack(_ process: PeerIdentity) -> Bool {
        rolledBackProcesses[process.directoryID] == process.incarnation
    }
}
