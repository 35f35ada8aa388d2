import ManagementFormat
import Migration
import Testing

/// A queue in the virtual host `/`, as `/api/queues` lists it.
func queue(_ name: String, messages: Int64? = 0, _ members: [String: JSON] = [:]) -> QueueSnapshot {
    var item: JSON = ["vhost": "/", "name": .string(name), "type": "classic", "consumers": .integer(0)]
    item = item.setting("messages", to: messages.map { .integer($0) })
    return QueueSnapshot(.object(item.members.merging(members) { _, given in given }))
}

let rabbitMQAddress = SourceAddress(
    host: "127.0.0.1", port: 5_681, isEncrypted: false, user: "admin", password: "s3cret")

func shovelParameter(_ name: String) -> JSON {
    [
        "vhost": "/", "component": "shovel", "name": .string(MigrationShovel.name(for: name)),
        "value": MigrationShovel.value(
            for: QueueName(vhost: "/", name: name), sources: [rabbitMQAddress], prefetch: 1_000),
    ]
}

func shovel(_ name: String, state: String = "running", forwarded: Int64 = 0, pending: Int64 = 0) -> [MigrationShovel] {
    let status: JSON = [
        "vhost": "/", "name": .string(MigrationShovel.name(for: name)), "detailed_state": .string(state),
        "forwarded": .integer(forwarded), "pending": .integer(pending),
    ]
    return MigrationShovel.all(parameters: [shovelParameter(name)], statuses: [status])
}

func options(vhosts: [String] = [], queues: String? = nil) throws -> MigrationOptions {
    var options = MigrationOptions(selection: try #require(Selection(vhosts: vhosts, queues: queues)))
    options.sources = [rabbitMQAddress]
    return options
}

/// - Parameter target: by default, Warren has the same queues.
func state(
    _ source: [QueueSnapshot], target: [QueueSnapshot]? = nil, shovels: [MigrationShovel] = [], idle: [String] = [],
    published: Int64 = 0, _ customOptions: MigrationOptions? = nil
) throws -> MigrationState {
    MigrationState(
        source: source, vhosts: [["name": "/", "message_stats": ["publish": .integer(published)]]],
        target: target ?? source, shovels: shovels, idle: Set(idle.map { QueueName(vhost: "/", name: $0) }),
        options: try customOptions ?? options())
}
