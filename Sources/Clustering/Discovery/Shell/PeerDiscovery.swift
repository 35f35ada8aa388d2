import Foundation
package import Logging
import PeerLink
import Synchronization

/// Finds a node's cluster through DNS before the node starts, and keeps the members' addresses current while it runs.
package final class PeerDiscovery: Sendable {
    private struct Lookup {
        var isRunning = false
        var result: Result<[PeerAddress], DiscoveryFailure>?
    }

    private let options: DiscoveryOptions
    private let file: RecordFile
    private let socket: DiscoverySocket
    private let logger: Logger
    private let publishedReport: Mutex<DiscoveryReport>
    private let lookup = Mutex(Lookup())

    /// Reads the record in the data directory, and begins to answer other nodes.
    package init(_ options: DiscoveryOptions, name: String, directory: String, secrets: [String], logger: Logger) throws
    {
        let file = RecordFile(directory: directory)
        let report = DiscoveryReport(name: name, process: .random(in: .min ... .max), record: try file.read())
        socket = try DiscoverySocket(options, secrets: secrets, report: report)
        publishedReport = Mutex(report)
        self.options = options
        self.file = file
        self.logger = logger
    }

    /// Returns the node's cluster once it is known, or nil if `isStopping` becomes true first.
    ///
    /// - Throws: if the retry limit is reached, or the record cannot be stored.
    package func findCluster(isStopping: () -> Bool) async throws -> DiscoveryRecord? {
        var search = ClusterSearch(publishedReport.withLock { $0 }, size: options.size, founders: options.founders)
        var lastLogLine: (reason: String, at: ContinuousClock.Instant)?
        var retries = 0
        while !isStopping() {
            let (listed, failure) = await lookUp()
            let answers = await socket.requestReports(Set(listed + (failure?.partial ?? []) + search.knownAddresses))
            let decision = search.decide(listed: listed, answers: answers)
            try publish(search.report)
            switch decision {
            case .start(let record):
                logger.info(
                    "peer discovery is complete",
                    metadata: [
                        "number": "\(record.number(of: record.name))", "members": "\(record.members.keys.sorted())",
                    ])
                return record
            case .wait(let cause):
                let reason = failure.map { "\($0); \(cause)" } ?? cause
                if let limit = options.retryLimit, retries >= limit {
                    throw DiscoveryFailure("peer discovery has failed after \(limit) retries: \(reason)")
                }
                if lastLogLine.map({ $0.reason != reason || $0.at.duration(to: .now) > .seconds(30) }) ?? true {
                    logger.notice("peer discovery is waiting: \(reason)", metadata: ["name": "\(options.hostName)"])
                    lastLogLine = (reason, .now)
                }
            }
            retries += 1
            let next = ContinuousClock.now + .milliseconds(options.retryInterval)
            while ContinuousClock.now < next && !isStopping() { try? await Task.sleep(for: .milliseconds(20)) }
        }
        return nil
    }

    /// Tracks the members until the task is cancelled.
    ///
    /// - Parameters:
    ///   - cluster: returns the numbers of the nodes in the metadata, and of those that replication reaches.
    ///   - follow: is given the current addresses after each round.
    ///   - onForeignNodes: is given the nodes in DNS that belong to another cluster, whenever they change.
    package func trackMembers(
        cluster: () async throws -> (members: Set<UInt16>, connected: Set<UInt16>), follow: (DiscoveryRecord) -> Void,
        onNodesOfOtherCluster: ([String]) async -> Void
    ) async {
        var tracker = MemberTracker(publishedReport.withLock { $0 })
        var isFailing = false
        var foreignNodes: [String] = []
        while !Task.isCancelled {
            let (listed, failure) = await lookUp()
            let knownMembers = tracker.report.record?.members ?? [:]
            let answers = await socket.requestReports(Set(listed + (failure?.partial ?? []) + knownMembers.values))
            guard !Task.isCancelled, let state = try? await cluster() else { break }
            tracker.update(answers: answers, members: state.members)
            let currentForeignNodes = tracker.foreignNodes(
                among: (listed + (failure?.partial ?? [])).compactMap { answers[$0] })
            // A failed lookup does not show that the other cluster is gone.
            if currentForeignNodes != foreignNodes && (failure == nil || !currentForeignNodes.isEmpty) {
                foreignNodes = currentForeignNodes
                log(foreignNodes: currentForeignNodes)
                await onNodesOfOtherCluster(currentForeignNodes)
            }
            if let record = tracker.report.record {
                for (name, address) in record.members where knownMembers[name, default: address] != address {
                    logger.info("\(name) has a new address", metadata: ["address": "\(address)"])
                }
                follow(record)
            }
            do {
                try publish(tracker.report)
                isFailing = false
            } catch {
                if !isFailing { logger.warning("\(error)") }
                isFailing = true
            }
            let areAllConnected = !state.members.isEmpty && state.members == state.connected
            try? await Task.sleep(for: .seconds(areAllConnected ? 5 : 1))
        }
    }

    private func log(foreignNodes: [String]) {
        guard !foreignNodes.isEmpty else { return logger.notice("DNS no longer shows another cluster") }
        logger.error(
            "DNS shows nodes of another cluster; clients that use this name see two separate sets of queues",
            metadata: ["name": "\(options.hostName)", "nodes": "\(foreignNodes)"])
    }

    private func publish(_ report: DiscoveryReport) throws(DiscoveryFailure) {
        if let record = report.record, record != publishedReport.withLock({ $0.record }) { try file.write(record) }
        publishedReport.withLock { $0 = report }
        socket.publish(report)
    }

    /// Waits at most a second, so that a silent DNS server does not delay a restart. A later round uses a late answer.
    private func lookUp() async -> (listed: [PeerAddress], failure: DiscoveryFailure?) {
        let isDue = lookup.withLock { lookup in
            guard !lookup.isRunning && lookup.result == nil else { return false }
            lookup.isRunning = true
            return true
        }
        if isDue {
            Thread.detachNewThread { [self] in
                let result = Result { () throws(DiscoveryFailure) in try NameLookup.nodes(options) }
                lookup.withLock { $0 = Lookup(result: result) }
            }
        }
        for _ in 0..<100 {
            switch lookup.withLock({ $0.result.take() }) {
            case .success(let listed)?: return (listed, nil)
            case .failure(let failure)?: return ([], failure)
            case nil: try? await Task.sleep(for: .milliseconds(10))
            }
        }
        return ([], DiscoveryFailure("DNS has not answered for \(options.hostName) yet"))
    }
}
