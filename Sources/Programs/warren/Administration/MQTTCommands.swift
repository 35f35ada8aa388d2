import ArgumentParser
import ManagementClient
import ManagementFormat
import Primitives

struct MQTTCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "mqtt", abstract: "Shows MQTT clients, and lists or deletes sessions and retained messages.",
        discussion: """
            Each virtual host keeps its persistent sessions, wills, shared subscriptions and retained messages in one \
            replicated store. A clean session without a will or a shared subscription is listed only as a client.
            """,
        subcommands: [
            Status.self, Clients.self, Sessions.self, Session.self, DeleteSession.self, Retained.self,
            ClearRetained.self, DeleteStore.self,
        ])

    struct Status: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "status",
            abstract: "Shows the store of each virtual host. Exits with 1 if a store has no leader.")

        @OptionGroup var connection: NodeOptions

        @Option(help: "Show only this virtual host. By default, all that have a store are shown.")
        var vhost: String?

        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let answer = try await namingNotFound("virtual host '\(vhost ?? "")'") { () throws(ManagementFailure) in
                try await client.get(["warren", "mqtt"] + (vhost.map { [$0] } ?? []))
            }
            let list = JSON.array(answer.array ?? [answer])
            let stores: [MQTTStoreView] = try list.decoded()
            print(format.isJSON ? list.description : MQTTListing.stores(stores))
            return !stores.contains { $0.state == "unavailable" }
        }
    }

    struct Clients: ReadingCommand {
        static let configuration = CommandConfiguration(commandName: "clients", abstract: "Lists connected clients.")

        @OptionGroup var connection: NodeOptions

        @Option(help: "List only this virtual host. By default, all virtual hosts are listed.")
        var vhost: String?

        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let path = vhost.map { ["vhosts", $0, "connections"] } ?? ["connections"]
            let connections = try await namingNotFound("virtual host '\(vhost ?? "")'") {
                () throws(ManagementFailure) in
                try await client.get(path).array ?? []
            }
            let clients = connections.compactMap { entry in entry["mqtt"]?["client_id"]?.string.map { ($0, entry) } }
                .sorted { $0.0 < $1.0 }.map(\.1)
            print(format.isJSON ? JSON.array(clients).description : MQTTListing.clients(clients))
            return true
        }
    }

    struct Sessions: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "sessions", abstract: "Lists stored sessions with their backlogs.")

        @OptionGroup var vhost: VirtualHostOption
        @OptionGroup var connection: NodeOptions

        @Option(help: "List only client identifiers that begin with this text.")
        var prefix = ""

        @Flag(help: "List the longest backlogs first, up to 10,000 sessions.")
        var byBacklog = false

        @Flag(help: "List the largest backlogs in bytes first, up to 10,000 sessions.")
        var bySize = false

        @Option(help: "The maximum number of sessions.")
        var count = 100

        @OptionGroup var format: FormatOption

        func validate() throws {
            guard count > 0 else { throw ValidationError("--count must be at least 1.") }
            guard !(byBacklog && bySize) else { throw ValidationError("Use either --by-backlog or --by-size.") }
        }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            var sessions = [JSON]()
            var matchCount = 0
            repeat {
                let after = try sessions.last?.decoded(as: MQTTSessionView.self).client_id ?? ""
                let query =
                    "prefix=\(prefix.percentEncoded)&after=\(after.percentEncoded)&count=\(count - sessions.count)"
                    + (byBacklog ? "&sort=queued_messages" : bySize ? "&sort=queued_bytes" : "")
                let page = try await fetchPage(vhost, "sessions", query: query, by: client)
                guard !page.items.isEmpty else { break }
                sessions += page.items
                matchCount = page.matching
            } while !byBacklog && !bySize && sessions.count < min(count, matchCount)
            let list = JSON.array(sessions)
            print(format.isJSON ? list.description : MQTTListing.sessions(try list.decoded(), LocalClock()))
            if matchCount == 0 && !format.isJSON { printError("none in virtual host '\(vhost.name)'; see --vhost") }
            if sessions.count < matchCount { printError("\(sessions.count) of \(matchCount) sessions; see --count") }
            return true
        }
    }

    struct SessionName: ParsableArguments {
        @Argument(help: "The client identifier.")
        var clientID: String

        @OptionGroup var vhost: VirtualHostOption

        var path: [String] { vhost.mqttPath + ["sessions", clientID] }
        var description: String {
            "stored session of client '\(clientID)' in virtual host '\(vhost.name)'; 'warren mqtt clients' lists "
                + "clean sessions"
        }

        func validate() throws {
            guard !clientID.isEmpty else { throw ValidationError("The client identifier is empty.") }
        }
    }

    struct Session: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "session", abstract: "Shows a session and its subscriptions. Exits with 1 if there is none.")

        @OptionGroup var session: SessionName
        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let details = try await namingNotFound(session.description) { () throws(ManagementFailure) in
                try await client.get(session.path)
            }
            print(format.isJSON ? details.description : MQTTListing.session(try details.decoded(), LocalClock()))
            return true
        }
    }

    struct DeleteSession: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete-session",
            abstract: "Deletes a session with its subscriptions and messages, and disconnects its client.")

        @OptionGroup var session: SessionName
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete(session.description, at: session.path, by: client)
        }
    }

    struct Retained: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "retained", abstract: "Lists retained messages, oldest first.")

        @Argument(help: "A topic filter, in quotes. By default, all retained messages are listed.")
        var filter: String?

        @OptionGroup var vhost: VirtualHostOption
        @OptionGroup var connection: NodeOptions

        @Option(help: "The maximum number of messages, up to 1,000.")
        var count = 100

        @Option(
            help: ArgumentHelp(
                "Show at most this many bytes of each payload. A table shows 80 by default.", valueName: "bytes"))
        var truncate: Int?

        @OptionGroup var format: FormatOption

        func validate() throws {
            guard 1...1_000 ~= count else { throw ValidationError("--count must be between 1 and 1000.") }
            guard truncate ?? 0 >= 0 else { throw ValidationError("--truncate must not be negative.") }
        }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let limit = truncate ?? (format.isJSON ? nil : 80)
            let query =
                "count=\(count)" + (filter.map { "&filter=\($0.percentEncoded)" } ?? "")
                + (limit.map { "&truncate=\($0)" } ?? "")
            let page = try await fetchPage(vhost, "retained", query: query, by: client)
            let list = JSON.array(page.items)
            print(format.isJSON ? list.description : MQTTListing.retained(try list.decoded(), LocalClock()))
            if page.items.count < page.matching {
                printError("\(page.items.count) of \(page.matching) messages; use a narrower filter or --count")
            }
            return true
        }
    }

    struct ClearRetained: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "clear-retained", abstract: "Deletes the retained messages that match a topic filter.")

        @Argument(help: "A topic filter, in quotes. As in MQTT, '#' does not match topics that begin with '$'.")
        var filter: String

        @OptionGroup var vhost: VirtualHostOption
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let answer = try await namingNotFound("virtual host '\(vhost.name)'") { () throws(ManagementFailure) in
                try await client.delete(vhost.mqttPath + ["retained"], query: "filter=\(filter.percentEncoded)")
            }
            print("Deleted \(plural(try answer.decoded(as: RetainedRemoval.self).removed, "retained message")).")
            return true
        }
    }

    struct DeleteStore: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete-store",
            abstract: "Deletes all sessions, wills and retained messages of a virtual host.",
            discussion: """
                This also works when the store has permanently lost its majority. The next client that needs a store \
                creates an empty one.
                """)

        @Option(help: "The virtual host. It has no default, because the command cannot be undone.")
        var vhost: String

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            _ = try await delete("MQTT store in virtual host '\(vhost)'", at: ["warren", "mqtt", vhost], by: client)
            print("Deleted the MQTT store of virtual host '\(vhost.printable)'.")
            return true
        }
    }
}

extension VirtualHostOption {
    fileprivate var mqttPath: [String] { ["warren", "mqtt", name] }
}

extension NodeCommand {
    fileprivate func fetchPage(
        _ vhost: VirtualHostOption, _ list: String, query: String, by client: ManagementClient
    ) async throws(ManagementFailure) -> MQTTPage<JSON> {
        try await namingNotFound("virtual host '\(vhost.name)'") { () throws(ManagementFailure) in
            try await client.get(vhost.mqttPath + [list], query: query).decoded()
        }
    }
}
