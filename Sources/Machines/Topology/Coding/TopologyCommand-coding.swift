import Primitives

extension TopologyCommand {
    func encode(into writer: inout ByteWriter) {
        writer.write(tag)
        switch self {
        case .bootstrap(let bootstrap):
            writer.writeLengthPrefixed(bootstrap.vhost)
            bootstrap.user.encode(into: &writer)
            writer.write(patterns: (bootstrap.configure, bootstrap.write, bootstrap.read))
        case .putVirtualHost(let record): record.encode(into: &writer)
        case .deleteVirtualHost(let name), .deleteUser(let name): writer.writeLengthPrefixed(name)
        case .putUser(let record): record.encode(into: &writer)
        case .setPermissions(let user, let vhost, let configure, let write, let read):
            writer.writeLengthPrefixed(user)
            writer.writeLengthPrefixed(vhost)
            writer.write(patterns: (configure, write, read))
        case .clearPermissions(let user, let vhost):
            writer.writeLengthPrefixed(user)
            writer.writeLengthPrefixed(vhost)
        case .setTopicPermissions(let user, let vhost, let exchange, let write, let read):
            writer.writeLengthPrefixed(user)
            writer.writeLengthPrefixed(vhost)
            writer.write(patterns: (exchange, write, read))
        case .clearTopicPermissions(let user, let vhost, let exchange):
            writer.writeLengthPrefixed(user)
            writer.writeLengthPrefixed(vhost)
            writer.write(flag: exchange != nil)
            if let exchange { writer.writeLengthPrefixed(exchange) }
        case .setLimit(let limit, let owner, let value):
            writer.writeLengthPrefixed(limit.rawValue)
            owner.encode(into: &writer)
            writer.write(flag: value != nil)
            if let value { writer.write(value) }
        case .setParameter(let name, let value):
            writer.writeLengthPrefixed(name)
            writer.write(flag: value != nil)
            if let value { writer.write(value: value) }
        case .putPolicy(let record): record.encode(into: &writer)
        case .deletePolicy(let kind, let vhost, let name):
            writer.write(kind.rawValue)
            writer.writeLengthPrefixed(vhost)
            writer.writeLengthPrefixed(name)
        case .declareExchange(let record): record.encode(into: &writer)
        case .deleteExchange(let vhost, let name, let ifUnused):
            writer.writeLengthPrefixed(vhost)
            writer.writeLengthPrefixed(name)
            writer.write(flag: ifUnused)
        case .declareQueue(let declaration): declaration.encode(into: &writer)
        case .deleteQueue(let vhost, let name, let expected):
            writer.writeLengthPrefixed(vhost)
            writer.writeLengthPrefixed(name)
            writer.write(flag: expected != nil)
            if let expected { writer.write(expected) }
        case .bind(let binding), .unbind(let binding): binding.encode(into: &writer)
        case .connectionClosed(let owner):
            writer.write(owner.node.rawValue)
            writer.write(owner.incarnation.rawValue)
            writer.write(owner.connection)
        case .registerNode(let record): record.encode(into: &writer)
        case .replaceDirectory(let node, let old, let new):
            writer.write(node.rawValue)
            writer.write(directoryID: old)
            writer.write(directoryID: new)
        case .nodeIncarnation(let node, let incarnation), .nodeLost(let node, let incarnation):
            writer.write(node.rawValue)
            writer.write(incarnation.rawValue)
        case .admitNode(let record): record.encode(into: &writer)
        case .forgetNode(let node, let directoryID):
            writer.write(node.rawValue)
            writer.write(directoryID: directoryID)
        case .setQueueMembers(let id, let members, let leader):
            writer.write(id)
            writer.write(nodes: members)
            writer.write(leader.rawValue)
        case .queueMembersSettled(let id, let revision), .releaseLeavingMembers(let id, let revision):
            writer.write(id)
            writer.write(revision)
        case .raiseFeatureLevel(let level): writer.write(level.rawValue)
        case .directoryLeft(let directoryID, let queues):
            writer.write(directoryID: directoryID)
            writer.writeVarint(UInt64(queues.count))
            for queue in queues { writer.write(queue) }
        case .storesReached(let marks):
            writer.writeVarint(UInt64(marks.count))
            for mark in marks { mark.encode(into: &writer) }
        case .setZone(let node, let zone):
            writer.write(node.rawValue)
            writer.write(flag: zone != nil)
            if let zone { writer.writeLengthPrefixed(zone) }
        case .appendToSpool(let id, let offset, let chunk):
            id.encode(into: &writer)
            writer.write(offset)
            writer.writeLengthPrefixed(chunk)
        case .appendToSpools(let append): append.encode(into: &writer)
        case .endSpool(let id, let isDelivered):
            id.encode(into: &writer)
            writer.write(flag: isDelivered)
        case .ifUnchanged(let condition, let command):
            condition.encode(into: &writer)
            command.encode(into: &writer)
        }
    }

    /// The number of the command in the log. Numbers are never reused.
    private var tag: UInt8 {
        switch self {
        case .bootstrap: 1
        case .putVirtualHost: 2
        case .deleteVirtualHost: 3
        case .putUser: 4
        case .deleteUser: 5
        case .setPermissions: 6
        case .clearPermissions: 7
        case .declareExchange: 8
        case .deleteExchange: 9
        case .declareQueue: 10
        case .deleteQueue: 11
        case .bind: 12
        case .unbind: 13
        case .connectionClosed: 14
        case .registerNode: 15
        case .nodeIncarnation: 16
        case .nodeLost: 17
        case .replaceDirectory: 18
        case .putPolicy: 19
        case .deletePolicy: 20
        case .setTopicPermissions: 21
        case .clearTopicPermissions: 22
        case .setLimit: 23
        case .setParameter: 24
        case .admitNode: 25
        case .forgetNode: 26
        case .setQueueMembers: 27
        case .queueMembersSettled: 28
        case .raiseFeatureLevel: 29
        case .directoryLeft: 30
        case .storesReached: 31
        case .ifUnchanged: 32
        case .setZone: 33
        case .releaseLeavingMembers: 34
        case .appendToSpool: 35
        case .endSpool: 36
        case .appendToSpools: 37
        }
    }

    /// - Parameter isNested: whether the command is nested in another. Only one level is allowed, to bound recursion.
    init(decoding reader: inout ByteReader, isNested: Bool = false) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1:
            let vhost = try reader.readText()
            let user = try UserRecord(decoding: &reader)
            let patterns = try reader.readPatterns()
            self = .bootstrap(
                TopologyBootstrap(vhost: vhost, user: user, configure: patterns.0, write: patterns.1, read: patterns.2))
        case 2: self = .putVirtualHost(try VirtualHostRecord(decoding: &reader))
        case 3: self = .deleteVirtualHost(try reader.readText())
        case 4: self = .putUser(try UserRecord(decoding: &reader))
        case 5: self = .deleteUser(try reader.readText())
        case 6:
            let user = try reader.readText()
            let vhost = try reader.readText()
            let patterns = try reader.readPatterns()
            self = .setPermissions(user: user, vhost: vhost, configure: patterns.0, write: patterns.1, read: patterns.2)
        case 7: self = .clearPermissions(user: try reader.readText(), vhost: try reader.readText())
        case 8: self = .declareExchange(try ExchangeRecord(decoding: &reader))
        case 9:
            self = .deleteExchange(
                vhost: try reader.readText(), name: try reader.readText(), ifUnused: try reader.readFlag())
        case 10: self = .declareQueue(try QueueDeclaration(decoding: &reader))
        case 11:
            let vhost = try reader.readText()
            let name = try reader.readText()
            let expected: UInt64? = try reader.readFlag() ? try reader.read() : nil
            self = .deleteQueue(vhost: vhost, name: name, expected: expected)
        case 12: self = .bind(try Binding(decoding: &reader))
        case 13: self = .unbind(try Binding(decoding: &reader))
        case 14:
            self = .connectionClosed(
                ConnectionOwner(
                    node: NodeID(try reader.read()), incarnation: Incarnation(try reader.read()),
                    connection: try reader.read()))
        case 15: self = .registerNode(try NodeRecord(decoding: &reader))
        case 16: self = .nodeIncarnation(NodeID(try reader.read()), Incarnation(try reader.read()))
        case 17: self = .nodeLost(NodeID(try reader.read()), Incarnation(try reader.read()))
        case 18:
            self = .replaceDirectory(
                NodeID(try reader.read()), try reader.readDirectoryID(), by: try reader.readDirectoryID())
        case 19: self = .putPolicy(try PolicyRecord(decoding: &reader))
        case 20:
            self = .deletePolicy(
                try PolicyKind(decoding: &reader), vhost: try reader.readText(), name: try reader.readText())
        case 21:
            let user = try reader.readText()
            let vhost = try reader.readText()
            let (exchange, write, read) = try reader.readPatterns()
            self = .setTopicPermissions(user: user, vhost: vhost, exchange: exchange, write: write, read: read)
        case 22:
            let user = try reader.readText()
            let vhost = try reader.readText()
            let exchange: String? = try reader.readFlag() ? try reader.readText() : nil
            self = .clearTopicPermissions(user: user, vhost: vhost, exchange: exchange)
        case 23:
            let limit = try UsageLimit(decoding: &reader)
            let owner = try UsageOwner(decoding: &reader)
            let value: Int64? = try reader.readFlag() ? try reader.read() : nil
            self = .setLimit(limit, of: owner, value)
        case 24:
            let name = try reader.readText()
            let value: TopologyValue? = try reader.readFlag() ? try reader.readValue() : nil
            self = .setParameter(name: name, value)
        case 25: self = .admitNode(try NodeRecord(decoding: &reader))
        case 26: self = .forgetNode(NodeID(try reader.read()), try reader.readDirectoryID())
        case 27:
            self = .setQueueMembers(
                try reader.read(), try reader.readNodes(), preferredLeader: NodeID(try reader.read()))
        case 28: self = .queueMembersSettled(try reader.read(), revision: try reader.read())
        case 34: self = .releaseLeavingMembers(try reader.read(), revision: try reader.read())
        case 29:
            guard let level = FeatureLevel(try reader.read()) else { throw .invalid("feature level") }
            self = .raiseFeatureLevel(level)
        case 30:
            let directoryID = try reader.readDirectoryID()
            var queues: [UInt64] = []
            for _ in 0..<(try reader.readCount(limit: TopologyLimit.queues)) { queues.append(try reader.read()) }
            self = .directoryLeft(directoryID, queues: queues)
        case 31:
            var marks: [LogHighWaterMark] = []
            for _ in 0..<(try reader.readCount(limit: TopologyLimit.members)) {
                marks.append(try LogHighWaterMark(decoding: &reader))
            }
            self = .storesReached(marks)
        case 32 where !isNested:
            let condition = try TopologyPrecondition(decoding: &reader)
            self = .ifUnchanged(condition, try TopologyCommand(decoding: &reader, isNested: true))
        case 33:
            let node = NodeID(try reader.read())
            let zone: String? = try reader.readFlag() ? try reader.readText() : nil
            self = .setZone(node, zone)
        case 35:
            self = .appendToSpool(
                try SpoolID(decoding: &reader), offset: try reader.read(),
                Bytes(copying: try reader.readLengthPrefixed(limit: Spools.chunkLimit)))
        case 36: self = .endSpool(try SpoolID(decoding: &reader), isDelivered: try reader.readFlag())
        case 37: self = .appendToSpools(try SpoolAppend(decoding: &reader))
        default: throw .invalid("command")
        }
    }
}
