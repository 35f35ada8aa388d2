import ManagementFormat

/// Finds the queues that are not moved, that need care while they are moved, or that behave differently on Warren.
package struct QueueChecks {
    private let source: ClusterSnapshot
    private let target: ClusterSnapshot
    private let options: MigrationOptions
    private let selectedQueues: [QueueSnapshot]
    private let movedQueues: [QueueSnapshot]

    package init(source: ClusterSnapshot, target: ClusterSnapshot, options: MigrationOptions) {
        self.source = source
        self.target = target
        self.options = options
        selectedQueues = source.queues.filter { options.selection.contains($0.id) }.sorted { $0.id < $1.id }
        movedQueues = selectedQueues.filter { $0.exclusion == nil }
    }

    package var findings: [MigrationFinding] { exclusions + conflictFindings + transitFindings + behaviourFindings }

    private func names(where predicate: (QueueSnapshot) -> Bool) -> [String] {
        movedQueues.filter(predicate).map(\.id.description)
    }

    private var exclusions: [MigrationFinding] {
        func names(_ exclusions: QueueSnapshot.Exclusion...) -> [String] {
            selectedQueues.filter { $0.exclusion.map(exclusions.contains) ?? false }.map(\.id.description)
        }
        let unselectedQueues = source.queues.filter {
            options.selection.contains(vhost: $0.id.vhost) && !options.selection.contains($0.id) && $0.isImported
        }
        return [
            MigrationFinding(
                .unsupported, "queue-types", names(.unknownType),
                "Warren does not have the type of these queues. They are neither created nor moved."),
            MigrationFinding(
                .warning, "temporary-queues", names(.exclusive, .autoDelete, .serverNamed),
                "Exclusive, auto-delete and server-named queues are neither created nor moved. Their clients declare "
                    + "them again on Warren, and until then receive only what is published to RabbitMQ."),
            MigrationFinding(
                .warning, "federation-queues", names(.federation),
                "Other brokers federate exchanges from this RabbitMQ through these queues, which are not moved. Add "
                    + "Warren as an upstream of those brokers before you switch the publishers."),
            MigrationFinding(
                .warning, "mqtt-sessions", names(.mqttSession),
                "These queues hold MQTT sessions and wills, which are not moved. Their clients must subscribe again "
                    + "on Warren, and do not get the messages that wait for them on RabbitMQ."),
            MigrationFinding(
                .warning, "unselected-queues", unselectedQueues.map(\.id).sorted().map(\.description),
                "These queues do not match --queue, so they are not created. They miss the messages of publishers "
                    + "that you switch to Warren, and the dead letters of queues on Warren."),
        ]
    }

    private var conflictFindings: [MigrationFinding] {
        let existing = target.queuesByName
        let shovels = target.definitions.items("parameters").filter { $0["component"] == "shovel" }
        let queuesWithShovels = Set(shovels.compactMap(MigrationShovel.queue(of:)))
        let queues = Set(movedQueues.map(\.id))
        // A host can have many names, so count any shovel to a queue of the same name on a likely port.
        let shovelsBackToSource = shovels.filter { shovel in
            guard shovel["paused"] != true, let value = shovel["value"], let name = value["src-queue"]?.string
            else { return false }
            return queues.contains(QueueName(vhost: shovel.string("vhost"), name: name))
                && value["dest-queue"] == .string(name) && hosts(value["src-uri"]).isEmpty
                && hosts(value["dest-uri"]).contains(where: mayBeSource)
        }.map { "shovel '\($0.string("name"))' in vhost '\($0.string("vhost"))'" }
        return [
            MigrationFinding(
                .blocker, "incompatible-queues", names { existing[$0.id]?.exclusion != nil },
                "Warren has a stream or a temporary queue with the name of each of these queues. Delete it, or leave "
                    + "the queue out with --queue."),
            MigrationFinding(
                .blocker, "shovel-loops", shovelsBackToSource,
                "These shovels on Warren seem to move queues back to RabbitMQ, so their messages would go round in a "
                    + "loop. Pause or delete them."),
            MigrationFinding(
                .note, "queues-in-use",
                names { existing[$0.id]?.messages ?? 0 > 0 && !queuesWithShovels.contains($0.id) },
                "These queues already hold messages on Warren. RabbitMQ's messages are added behind them."),
        ]
    }

    private func hosts(_ uris: JSON?) -> [LoginURL] {
        (uris?.array ?? [uris ?? .null]).compactMap { $0.string.flatMap { LoginURL($0) } }
    }

    private func mayBeSource(_ url: LoginURL) -> Bool {
        var url = url
        url.path = ""
        guard let address = SourceAddress(url, user: "", password: "") else { return false }
        return options.sources.contains { $0.port == address.port || [5_671, 5_672].contains(address.port) }
    }

    /// Findings about risks to messages while they are moved.
    private var transitFindings: [MigrationFinding] {
        let shovelShortage =
            movedQueues.count > options.maxShovels ? ["\(movedQueues.count) queues, \(options.maxShovels) shovels"] : []
        return [
            MigrationFinding(
                .warning, "expiring-queues", names { $0.setting("expires") != nil },
                "These queues expire with their messages when they are unused. Each is moved only once it has a "
                    + "consumer on Warren, unless you give --without-consumers."),
            MigrationFinding(
                .warning, "expiring-messages", names { $0.dropsWaitingMessages },
                "These queues have a message TTL, which starts again on Warren, or a length limit that drops "
                    + "messages. While such a queue has consumers only on RabbitMQ, it is not moved."),
            MigrationFinding(
                .warning, "low-delivery-limits",
                names { $0.type == "quorum" && (0..<10).contains($0.setting("delivery-limit")?.integer ?? -1) },
                "Each time a shovel loses its connection, RabbitMQ counts a failed delivery for the messages that it "
                    + "held. Raise the delivery limit of these queues on RabbitMQ while they are moved."),
            MigrationFinding(
                .warning, "single-consumers",
                names { $0.hasExclusiveConsumer || $0.arguments["x-single-active-consumer"] == true },
                "These queues serve one consumer at a time. The shovel moves messages only after that consumer has "
                    + "left RabbitMQ, and then keeps other consumers there from receiving any."),
            MigrationFinding(
                .note, "many-queues", shovelShortage,
                "There are more queues than --max-shovels. They take turns, so the command must keep running."),
        ]
    }

    /// Findings about differences that applications notice after the migration.
    private var behaviourFindings: [MigrationFinding] {
        let isVersion3 = source.version.hasPrefix("3.")
        let quorumArguments = ["x-delivery-limit", "x-dead-letter-strategy", "x-delayed-retry-type"]
        let warrenOnlyArguments = ["x-group-by", "x-delivery-rate", "x-max-unacknowledged"]
        return [
            MigrationFinding(
                .warning, "default-delivery-limit",
                names { isVersion3 && $0.type == "quorum" && $0.setting("delivery-limit") == nil },
                "As in RabbitMQ 4, these quorum queues get a delivery limit of 20 and deliver by priority. A policy "
                    + "with a delivery-limit of -1 removes the limit."),
            MigrationFinding(
                .warning, "quorum-arguments",
                names { queue in queue.type == "classic" && quorumArguments.contains { queue.arguments[$0] != nil } },
                "These classic queues have arguments of quorum queues, which RabbitMQ ignores and Warren applies."),
            MigrationFinding(
                .warning, "work-queue-arguments",
                names { queue in warrenOnlyArguments.contains { queue.arguments[$0] != nil } },
                "These queues have arguments for message groups or delivery limits, which RabbitMQ ignores and Warren "
                    + "applies."),
            MigrationFinding(
                .note, "failed-deliveries",
                names { $0.type == "quorum" && $0.setting("delivery-limit")?.integer != -1 },
                "In these quorum queues, basic.nack counts towards the delivery limit, retries are delayed after ten "
                    + "failures, and a message over the limit is parked if there is no dead letter exchange."),
            MigrationFinding(
                .note, "classic-queues", names { $0.type == "classic" },
                "These queues stay classic queues, but Warren replicates them and writes every message to disk."),
            MigrationFinding(
                .note, "non-durable-queues", names { !$0.isDurable }, "On Warren, these queues survive a restart."),
        ]
    }
}
