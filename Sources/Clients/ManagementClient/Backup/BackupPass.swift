import ManagementFormat
import Primitives
import Topology

/// One attempt to write the definitions and all queues, so that no message that the broker moves meanwhile is missing.
///
/// The first pass follows the routes that the definitions show. If those change while messages are forwarded, or an
/// operator moves some, the next pass relies on no route: it begins with all queues that forward, at one moment.
struct BackupPass {
    /// How often a queue's image (its snapshot on the leader) may be lost during a backup, usually to a leader change.
    private static let snapshotAttemptLimit = 5
    private static let passLimit = 4

    private let client: ManagementClient
    private let start = ContinuousClock.now
    /// Counted from 1.
    private let number: Int
    private var nodes: NodeClients
    /// The queues that have forwarded messages or had some moved, in this pass or an earlier one.
    private var sources: Set<QualifiedQueue>
    /// Once a message may be missing, the pass copies nothing more, and only looks for further `sources`.
    private var isInDoubt = false
    /// The answer of `warren/routes` after `catalog` was read again.
    private var routesOfCatalog: RoutesView?
    private(set) var catalog: BackupCatalog
    private(set) var summary = BackupSummary()
    private(set) var pauses = PauseBackup()

    private init(client: ManagementClient, after last: BackupPass? = nil) async throws {
        (self.client, nodes) = (client, NodeClients(client))
        (number, sources) = ((last?.number ?? 0) + 1, last?.sources ?? [])
        catalog = try await BackupCatalog(asking: client)
    }

    /// Returns the pass that is in the file.
    static func write(to file: inout BackupFile, client: ManagementClient) async throws -> BackupPass {
        let features = try await client.retrying { try await client.getIfPresent(["feature-flags"])?.array ?? [] }
        let feature = ClusterFeature.consistentBackups.rawValue
        guard features.contains(where: { $0["name"]?.string == feature && $0["state"] == "enabled" }) else {
            var pass = try await BackupPass(client: client)
            try pass.writeDefinitions(to: &file)
            for queue in pass.groups.joined() { try await pass.write([queue], to: &file) }
            pass.summary.omissions.append(
                "the backup may lack messages that were dead-lettered in a cycle or moved while it was taken, "
                    + "because not all nodes had the feature '\(feature)'")
            return pass
        }
        let offset = file.offset
        let routes = try await routes(client)
        var pass = try await BackupPass(client: client)
        try await pass.writeAlong(routes, to: &file)
        for _ in 1..<passLimit where pass.isInDoubt {
            try file.truncate(to: offset)
            pass = try await BackupPass(client: client, after: pass)
            try await pass.writeSourcesFirst(to: &file)
        }
        guard !pass.isInDoubt else {
            throw BackupFailure(description: "messages keep being moved out of further queues; try again later")
        }
        return pass
    }

    private static func routes(_ client: ManagementClient) async throws -> RoutesView {
        try await client.retrying { try await client.get(["warren", "routes"]) }.decoded()
    }

    private var groups: [[QualifiedQueue]] { catalog.order.groups(of: catalog.queues) }

    private func writeDefinitions(to file: inout BackupFile) throws {
        try file.append(.definitions(Bytes("\(catalog.definitions)")))
    }

    /// - Parameter routes: as they were before the catalog was read.
    private mutating func writeAlong(_ routes: RoutesView, to file: inout BackupFile) async throws {
        try writeDefinitions(to: &file)
        for group in groups {
            let images = try await write(group, to: &file)
            if images.contains(where: { $0.mayHaveMoved(since: start) }) { isInDoubt = true }
            if noteSources(images) || isDeleted(group, images, since: routes), !isInDoubt {
                isInDoubt = try await BackupPass.routes(client).last_change > routes.generation
            }
        }
    }

    private mutating func writeSourcesFirst(to file: inout BackupFile) async throws {
        let written = Set(try await write(nil, to: &file).map(\.queue))
        for queue in groups.joined() where !written.contains(queue) {
            let images = try await write([queue], to: &file)
            if noteSources(images) { isInDoubt = true }
            guard let routesOfCatalog, isDeleted([queue], images, since: routesOfCatalog) else { continue }
            if catalog.hasUnconsumedMessages(queue) { noteDeletion(of: queue) }
        }
    }

    private var sourceQueues: [QualifiedQueue] {
        let all = sources.union(catalog.order.sources(among: catalog.queues))
        return groups.joined().filter { all.contains($0) && catalog.details[$0]?.isStreamType == false }
    }

    /// Returns whether any of these queues may have lost a message to another during the pass.
    private mutating func noteSources(_ images: [RemoteImage]) -> Bool {
        let found = images.filter { $0.mayHaveMoved(since: start) || $0.mayHaveForwarded(since: start) }
        sources.formUnion((found + images.filter(\.isForwarding)).map(\.queue))
        return !found.isEmpty
    }

    /// A queue that has been deleted, and perhaps declared again, cannot tell where its messages went.
    private func isDeleted(_ group: [QualifiedQueue], _ images: [RemoteImage], since routes: RoutesView) -> Bool {
        catalog.details[group[0]]?.isStreamType == false
            && images.count { $0.queueID ?? .max <= routes.last_queue_id } < group.count
    }

    /// An operator may have moved the messages first. Deletions in every pass are those of an application, and must not
    /// fail the backup.
    private mutating func noteDeletion(of queue: QualifiedQueue) {
        if number <= 2 { isInDoubt = true }
        summary.omissions.append("\(queue) was deleted during the backup, which lacks any messages moved out of it")
    }

    /// Writes a stream, or some queues as of one moment, and starts again if one of their leaders fails.
    ///
    /// - Parameter group: nil for all sources. The catalog is then read again after that moment, so that it has every
    ///   queue to which they had forwarded, and is written first.
    /// - Returns: the images of the queues that still exist.
    @discardableResult
    private mutating func write(_ group: [QualifiedQueue]?, to file: inout BackupFile) async throws -> [RemoteImage] {
        if let stream = group?.first, catalog.details[stream]?.isStreamType == true {
            if !isInDoubt, let count = try await StreamBackup(stream, client: client).writeStream(to: &file, &summary) {
                summary.queues += 1
                summary.messages += count
            }
            return []
        }
        let offset = file.offset
        var deadline = ContinuousClock.now + ManagementClient.retryTimeout
        var snapshotAttempts = 0
        while true {
            do {
                let opened = try await RemoteImage.open(
                    group ?? sourceQueues, asking: &nodes, attempt: snapshotAttempts + 1)
                let keeper = opened.count > 1 || group == nil ? Task { try await RemoteImage.keep(opened) } : nil
                defer { keeper?.cancel() }
                if group == nil {
                    catalog = try await BackupCatalog(asking: client)
                    routesOfCatalog = try await BackupPass.routes(client)
                    try writeDefinitions(to: &file)
                }
                let images = opened.filter { catalog.details[$0.queue] != nil }
                // Short queues come first, so that a busy one does not outgrow its image while a long one is copied.
                if !isInDoubt { try await copy(images.sorted { $0.messageCount < $1.messageCount }, to: &file) }
                for image in opened where catalog.details[image.queue] == nil && image.messageCount > 0 {
                    noteDeletion(of: image.queue)
                }
                return images
            } catch let failure as ManagementFailure {
                if case .unauthorized = failure { throw failure }
                if file.offset > offset {
                    deadline = ContinuousClock.now + ManagementClient.retryTimeout
                    snapshotAttempts += 1
                } else if case .refused(status: 410, _) = failure {
                    snapshotAttempts += 1
                }
                try file.truncate(to: offset)
                nodes.clearCache()
                await client.preferNextNode()
                guard ContinuousClock.now < deadline, snapshotAttempts < BackupPass.snapshotAttemptLimit else {
                    throw failure
                }
            }
            // Jitter keeps two concurrent backups from repeatedly evicting each other's images.
            try await Task.sleep(for: ManagementClient.retryDelay * Int.random(in: 1...1 + snapshotAttempts * 5))
        }
    }

    /// Counts the images only if all of them were copied.
    private mutating func copy(_ images: [RemoteImage], to file: inout BackupFile) async throws {
        var total = summary
        for image in images {
            try await image.copy(to: &file, retryingWith: client)
            // In this order, a message that is acknowledged in between is in the backup twice, not missing.
            if catalog.details[image.queue]?.hasHistoryPolicy == true {
                try await StreamBackup(image.queue, client: client).writeHistory(to: &file, &total)
            }
            total.queues += 1
            total.messages += image.messageCount
        }
        for image in images { pauses.recordPause(of: image) }
        summary = total
    }
}
