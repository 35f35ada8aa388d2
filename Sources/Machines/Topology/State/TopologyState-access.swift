import HashTreeCollections
import Primitives

extension TopologyState {
    mutating func bootstrap(_ bootstrap: TopologyBootstrap, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        guard !isBootstrapped else { return .done }
        guard !bootstrap.vhost.isEmpty, !bootstrap.user.name.isEmpty else { return .invalid("empty default name") }
        isBootstrapped = true
        _ = create(VirtualHostRecord(name: bootstrap.vhost), &changes)
        if users[Bytes(bootstrap.user.name)] == nil { _ = putUser(bootstrap.user, &changes) }
        guard users[Bytes(bootstrap.user.name)]?.permissions[Bytes(bootstrap.vhost)] == nil else { return .done }
        return setPermissions(
            Permissions(
                user: bootstrap.user.name, vhost: bootstrap.vhost, configure: bootstrap.configure,
                write: bootstrap.write, read: bootstrap.read),
            &changes)
    }

    mutating func putVirtualHost(_ record: VirtualHostRecord, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        guard !record.name.isEmpty else { return .invalid("empty vhost name") }
        // An update reports no change, because management reads the record each time and nothing caches it.
        if !create(record, &changes) { hosts[Bytes(record.name)]?.record = record }
        return .done
    }

    /// Returns false if the virtual host already exists.
    private mutating func create(_ record: VirtualHostRecord, _ changes: inout [TopologyChange]) -> Bool {
        guard hosts[Bytes(record.name)] == nil else { return false }
        hosts[Bytes(record.name)] = VirtualHost(record)
        changes.append(.virtualHostCreated(record.name))
        return true
    }

    mutating func deleteVirtualHost(_ name: String, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        let key = Bytes(name)
        guard let host = hosts.removeValue(forKey: key) else { return .done }
        for binding in host.sortedBindings { changes.append(.bindingDeleted(binding)) }
        for queue in host.sortedQueues {
            forget(queue.record)
            changes.append(.queueDeleted(queue.record))
        }
        for exchange in host.sortedExchanges { changes.append(.exchangeDeleted(exchange.record)) }
        for user in users.keys.sorted(by: { $0.precedes($1) }) {
            let topics = users[user]?.topics.filter { $0.key.vhost != key }
            users[user]?.topics = topics ?? [:]
            guard let removed = users[user]?.permissions.removeValue(forKey: key) else { continue }
            changes.append(.permissionsCleared(user: removed.user, vhost: name))
        }
        deleteLinks(of: name, &changes)
        changes.append(.virtualHostDeleted(name))
        return .done
    }

    mutating func putUser(_ record: UserRecord, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        guard !record.name.isEmpty else { return .invalid("empty user name") }
        let key = Bytes(record.name)
        if let current = users[key]?.record {
            guard current != record else { return .done }
            users[key]?.record = record
            changes.append(.userChanged(record, from: current))
        } else {
            users[key] = User(record: record)
            changes.append(.userCreated(record))
        }
        return .done
    }

    mutating func deleteUser(_ name: String, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        if users.removeValue(forKey: Bytes(name)) != nil { changes.append(.userDeleted(name)) }
        return .done
    }

    mutating func setPermissions(_ permissions: Permissions, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        let user = Bytes(permissions.user)
        let vhost = Bytes(permissions.vhost)
        guard users[user] != nil else { return .notFound(.user(permissions.user)) }
        guard hosts[vhost] != nil else { return .notFound(.virtualHost(permissions.vhost)) }
        if users[user]?.permissions[vhost] == permissions { return .done }
        users[user]?.permissions[vhost] = permissions
        changes.append(.permissionsSet(permissions))
        return .done
    }

    mutating func clearPermissions(user: String, vhost: String, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        if users[Bytes(user)]?.permissions.removeValue(forKey: Bytes(vhost)) != nil {
            changes.append(.permissionsCleared(user: user, vhost: vhost))
        }
        return .done
    }
}

// MARK: - Topic permissions, limits and parameters

extension TopologyState {
    mutating func setTopicPermissions(
        _ permissions: TopicPermissions, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        let user = Bytes(permissions.user)
        guard users[user] != nil else { return .notFound(.user(permissions.user)) }
        guard hosts[Bytes(permissions.vhost)] != nil else { return .notFound(.virtualHost(permissions.vhost)) }
        let key = ExchangeKey(vhost: permissions.vhost, exchange: permissions.exchange)
        if users[user]?.topics[key] == permissions { return .done }
        users[user]?.topics[key] = permissions
        changes.append(.topicPermissionsSet(permissions))
        return .done
    }

    mutating func clearTopicPermissions(
        user: String, vhost: String, exchange: String?, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        guard let topics = users[Bytes(user)]?.topics else { return .done }
        let host = Bytes(vhost)
        let name = exchange.map { Bytes($0) }
        let remainingTopics = topics.filter { $0.key.vhost != host || (name != nil && $0.key.exchange != name) }
        guard remainingTopics.count < topics.count else { return .done }
        users[Bytes(user)]?.topics = remainingTopics
        changes.append(.topicPermissionsCleared(user: user, vhost: vhost))
        return .done
    }

    mutating func setLimit(
        _ limit: UsageLimit, of owner: UsageOwner, _ value: Int64?, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        guard owner.limits.contains(limit) else {
            return .invalid("\(limit.rawValue) is not a valid limit of this kind")
        }
        let oldLimits: UsageLimits
        var limits: UsageLimits
        switch owner {
        case .virtualHost(let name):
            guard let host = hosts[Bytes(name)] else { return .notFound(.virtualHost(name)) }
            oldLimits = host.limits
            limits = oldLimits
            limits[limit] = value
            hosts[Bytes(name)]?.limits = limits
        case .user(let name):
            guard let user = users[Bytes(name)] else { return .notFound(.user(name)) }
            oldLimits = user.limits
            limits = oldLimits
            limits[limit] = value
            users[Bytes(name)]?.limits = limits
        }
        if oldLimits != limits { changes.append(.limitsChanged(owner, limits)) }
        return .done
    }

    /// Only link parameters report a change. Other parameters take effect when they are read.
    mutating func setParameter(_ name: String, _ value: TopologyValue?, _ changes: inout [TopologyChange])
        -> TopologyOutcome
    {
        guard !name.isEmpty else { return .invalid("empty parameter name") }
        if LinkParameter.isReserved(name) { changes.append(.linksChanged) }
        parameters[Bytes(name)] = value.map { GlobalParameter(name: name, value: $0) }
        return .done
    }
}
