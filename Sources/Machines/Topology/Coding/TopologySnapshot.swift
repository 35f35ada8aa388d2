import HashTreeCollections
package import Primitives

// The canonical encoding of the state: equal states have equal bytes on every machine. Routing is rebuilt, not stored.
//
// Layout, little-endian; `SnapshotFormat` says which parts each version has. Lists are sorted and have a varint count.
// - u8 version, u8 feature level, u64 lastApplied, u64 lastID, u64 generation, u64 accessGeneration, flag bootstrapped.
// - Virtual hosts: record, declared exchanges, queues, bindings, policies, limits. A queue is u64 ID, u64 creation
//   time, declaration, flag and membership, u8 flags (1: `followsTypeRules`; from level 13 on, 2: `hasNarrowGroups`).
//   From level 13 on, the flags of a replica in a membership may include 2, `QueueReplica.isJoining`.
// - Users with their permissions, nodes, incarnations, data directories of nodes, global parameters.
// - Applied requests (u16 node, `AppliedRequests`), log high-water marks (`LogHighWaterMark`), and replaced data
//   directories that may rejoin (ID, list of u64 queue IDs).
// - Zones (u16 node, name), and `Spools` (hinted handoff for node-local queues).

/// The parts that each version of the snapshot has. The versions are 4 and 6 to 11.
private struct SnapshotFormat {
    let version: UInt8

    var hasMemberships: Bool { version >= 6 }
    var hasFeatureLevel: Bool { version >= 6 }
    var hasRequestsAndReplacedDirectories: Bool { version >= 7 }
    var hasQueueFlags: Bool { version >= 8 }
    var hasZones: Bool { version >= 9 }
    var hasSpools: Bool { version >= 10 }
    /// Version 11 is written only while spools share chunks.
    var hasSharedChunks: Bool { version >= 11 }
    /// Version 9 is written only if a node has a zone, and version 10 only while there is a spool.
    var requiresZones: Bool { version == 9 }
    var requiresSpools: Bool { version == 10 }
}

extension Topology {
    package func encodeSnapshot(into writer: inout ByteWriter) { state.encode(into: &writer) }

    /// Restores a state. Throws `DecodingFailure` for anything that is not exactly one snapshot.
    package init(snapshot bytes: Bytes) throws(DecodingFailure) {
        let state = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            let state = try TopologyState(decoding: &reader)
            guard reader.isAtEnd else { throw .invalid("snapshot length") }
            return state
        }
        self.init(state)
    }
}

extension TopologyState {
    func encode(into writer: inout ByteWriter) {
        // A snapshot that is taken during a replay must leave the later entries their old rules.
        let version: UInt8 =
            spools.isEmpty ? (zones.isEmpty ? rules.snapshotVersion : 9) : spools.hasSharedChunks ? 11 : 10
        let format = SnapshotFormat(version: version)
        writer.write(version)
        if format.hasFeatureLevel { writer.write(featureLevel.rawValue) }
        writer.write(lastApplied.rawValue)
        writer.write(lastID)
        writer.write(generation)
        writer.write(accessGeneration)
        writer.write(flag: isBootstrapped)
        writer.writeVarint(UInt64(hosts.count))
        for host in sortedHosts { host.encode(into: &writer, format) }
        writer.writeVarint(UInt64(users.count))
        for user in sorted(users) {
            user.record.encode(into: &writer)
            writer.writeVarint(UInt64(user.permissions.count))
            for permissions in sorted(user.permissions) {
                writer.writeLengthPrefixed(permissions.vhost)
                writer.write(patterns: (permissions.configure.text, permissions.write.text, permissions.read.text))
            }
            writer.writeVarint(UInt64(user.topics.count))
            for topic in user.sortedTopics {
                writer.writeLengthPrefixed(topic.vhost)
                writer.write(patterns: (topic.exchange, topic.write, topic.read))
            }
            user.limits.encode(into: &writer)
        }
        writer.writeVarint(UInt64(nodes.count))
        for node in sortedNodes { node.encode(into: &writer) }
        writer.writeVarint(UInt64(incarnations.count))
        for (node, incarnation) in incarnations.sorted(by: { $0.key < $1.key }) {
            writer.write(node.rawValue)
            writer.write(incarnation.rawValue)
            // An unused flag ("node lost"), kept for format compatibility.
            writer.write(flag: false)
        }
        writer.writeVarint(UInt64(dataDirectories.count))
        for (node, directoryRecords) in dataDirectories.sorted(by: { $0.key < $1.key }) {
            writer.write(node.rawValue)
            writer.writeVarint(UInt64(directoryRecords.count))
            for directoryRecord in directoryRecords {
                writer.write(directoryID: directoryRecord.directoryID)
                writer.write(directoryRecord.since)
            }
        }
        writer.writeVarint(UInt64(parameters.count))
        for parameter in sorted(parameters) {
            writer.writeLengthPrefixed(parameter.name)
            writer.write(value: parameter.value)
        }
        if format.hasRequestsAndReplacedDirectories { encodeRequestsAndDirectories(into: &writer) }
        if format.hasZones { encodeZones(into: &writer) }
        if format.hasSpools { spools.encode(into: &writer) }
    }

    private func encodeRequestsAndDirectories(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(requests.count))
        for (node, appliedRequests) in requests.sorted(by: { $0.key < $1.key }) {
            writer.write(node.rawValue)
            appliedRequests.encode(into: &writer)
        }
        writer.writeVarint(UInt64(highWaterMarks.count))
        for (_, mark) in highWaterMarks.sorted(by: { $0.key < $1.key }) { mark.encode(into: &writer) }
        writer.writeVarint(UInt64(replaced.count))
        for (directoryID, queues) in replaced.sorted(by: { $0.key < $1.key }) {
            writer.write(directoryID: directoryID)
            writer.writeVarint(UInt64(queues.count))
            for queue in queues.sorted() { writer.write(queue) }
        }
    }

    private mutating func decodeRequestsAndDirectories(_ reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let node = NodeID(try reader.read())
            requests[node] = try AppliedRequests(decoding: &reader)
        }
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let mark = try LogHighWaterMark(decoding: &reader)
            highWaterMarks[mark.node] = mark
        }
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let directoryID = try reader.readDirectoryID()
            var queues: TreeSet<UInt64> = []
            for _ in 0..<(try reader.readCount(limit: .max)) { queues.insert(try reader.read()) }
            guard !queues.isEmpty else { throw .invalid("replaced store") }
            replaced[directoryID] = queues
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let version = try reader.read(UInt8.self)
        guard version == 4 || (6...TopologyState.version).contains(version) else { throw .invalid("snapshot version") }
        let format = SnapshotFormat(version: version)
        if format.hasFeatureLevel {
            guard let level = FeatureLevel(try reader.read()), !TopologyRules(level).isFirst else {
                throw .invalid("feature level")
            }
            featureLevel = level
        }
        lastApplied = LogIndex(try reader.read())
        lastID = try reader.read()
        generation = try reader.read()
        lastRouteChange = generation
        accessGeneration = try reader.read()
        guard max(lastApplied.rawValue, lastID, generation, accessGeneration) <= CounterBound.stored else {
            throw .invalid("snapshot counter")
        }
        isBootstrapped = try reader.readFlag()
        for _ in 0..<(try reader.readCount(limit: .max)) { try decodeHost(&reader, format) }
        for _ in 0..<(try reader.readCount(limit: .max)) { try decodeUser(&reader) }
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let node = try NodeRecord(decoding: &reader)
            nodes[node.id] = node
        }
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let node = NodeID(try reader.read())
            incarnations[node] = Incarnation(try reader.read())
            _ = try reader.readFlag()
        }
        for _ in 0..<(try reader.readCount(limit: .max)) { try decodeDirectories(&reader) }
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let name = try reader.readText()
            parameters[Bytes(name)] = GlobalParameter(name: name, value: try reader.readValue())
        }
        if format.hasRequestsAndReplacedDirectories { try decodeRequestsAndDirectories(&reader) }
        if format.hasZones { try decodeZones(&reader) }
        if format.hasSpools { spools = try Spools(decoding: &reader, hasSharedChunks: format.hasSharedChunks) }
        guard !format.requiresZones || !zones.isEmpty, !format.requiresSpools || !spools.isEmpty else {
            throw .invalid("snapshot version")
        }
    }

    private mutating func decodeDirectories(_ reader: inout ByteReader) throws(DecodingFailure) {
        let node = NodeID(try reader.read())
        var directoryRecords: [DirectoryRecord] = []
        for _ in 0..<(try reader.readCount(limit: .max)) {
            directoryRecords.append(
                DirectoryRecord(directoryID: try reader.readDirectoryID(), since: try reader.read()))
        }
        guard !directoryRecords.isEmpty, dataDirectories[node] == nil else { throw .invalid("stores") }
        dataDirectories[node] = directoryRecords
    }

    /// FNV-1a over the canonical bytes.
    func hash() -> UInt64 {
        var writer = ByteWriter(capacity: 1 << 12)
        encode(into: &writer)
        return writer.withUnsafeBytes { bytes in
            var hash: UInt64 = 0xcbf2_9ce4_8422_2325
            for byte in bytes { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
            return hash
        }
    }

    private mutating func decodeHost(_ reader: inout ByteReader, _ format: SnapshotFormat) throws(DecodingFailure) {
        let record = try VirtualHostRecord(decoding: &reader)
        guard hosts[Bytes(record.name)] == nil else { throw .invalid("vhost twice") }
        var host = VirtualHost(record)
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let exchange = try ExchangeRecord(decoding: &reader)
            guard host.exchanges[Bytes(exchange.name)] == nil else { throw .invalid("exchange twice") }
            host.add(exchange)
        }
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let id: UInt64 = try reader.read()
            let createdAt = WallTime(milliseconds: try reader.read())
            var queue = QueueRecord(id: id, declaration: try QueueDeclaration(decoding: &reader), createdAt: createdAt)
            if format.hasMemberships, try reader.readFlag() {
                queue.membership = try QueueMembership(decoding: &reader)
            }
            if format.hasQueueFlags {
                let flags = try reader.read(UInt8.self)
                guard flags < 4 else { throw .invalid("queue's flags") }
                (queue.followsTypeRules, queue.hasNarrowGroups) = (flags & 1 != 0, flags & 2 != 0)
            }
            guard host.queues[Bytes(queue.name)] == nil, queueKeys[id] == nil, id <= lastID else {
                throw .invalid("queue twice")
            }
            indexQueue(queue, as: host.add(queue))
        }
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let binding = try Binding(decoding: &reader)
            guard host.exchanges[Bytes(binding.source)] != nil, host.missing(binding.destination) == nil else {
                throw .invalid("binding")
            }
            host.add(binding, key: binding.key)
        }
        for _ in 0..<(try reader.readCount(limit: .max)) { host.policies.put(try PolicyRecord(decoding: &reader)) }
        host.limits = try UsageLimits(decoding: &reader)
        hosts[Bytes(record.name)] = host
    }

    private mutating func decodeUser(_ reader: inout ByteReader) throws(DecodingFailure) {
        var user = User(record: try UserRecord(decoding: &reader))
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let vhost = try reader.readText()
            let patterns = try reader.readPatterns()
            user.permissions[Bytes(vhost)] = Permissions(
                user: user.record.name, vhost: vhost, configure: patterns.0, write: patterns.1, read: patterns.2)
        }
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let vhost = try reader.readText()
            let (exchange, write, read) = try reader.readPatterns()
            user.topics[ExchangeKey(vhost: vhost, exchange: exchange)] = TopicPermissions(
                user: user.record.name, vhost: vhost, exchange: exchange, write: write, read: read)
        }
        user.limits = try UsageLimits(decoding: &reader)
        users[Bytes(user.record.name)] = user
    }
}

extension VirtualHost {
    fileprivate func encode(into writer: inout ByteWriter, _ format: SnapshotFormat) {
        record.encode(into: &writer)
        let declaredExchanges = sortedExchanges.map(\.record).filter { !isPredeclared($0) }
        writer.writeVarint(UInt64(declaredExchanges.count))
        for exchange in declaredExchanges { exchange.encode(into: &writer) }
        writer.writeVarint(UInt64(queues.count))
        for queue in sortedQueues.map(\.record) {
            writer.write(queue.id)
            writer.write(queue.createdAt.milliseconds)
            queue.declaration.encode(into: &writer)
            guard format.hasMemberships else { continue }
            writer.write(flag: queue.membership != nil)
            queue.membership?.encode(into: &writer)
            if format.hasQueueFlags {
                writer.write(UInt8(queue.followsTypeRules ? 1 : 0) | (queue.hasNarrowGroups ? 2 : 0))
            }
        }
        let bindings = sortedBindings
        writer.writeVarint(UInt64(bindings.count))
        for binding in bindings { binding.encode(into: &writer) }
        writer.writeVarint(UInt64(policies.records.count))
        for policy in policies.records { policy.encode(into: &writer) }
        limits.encode(into: &writer)
    }

    private func isPredeclared(_ exchange: ExchangeRecord) -> Bool {
        ExchangeRecord.predeclared(in: record.name).contains { $0.name == exchange.name }
    }
}
