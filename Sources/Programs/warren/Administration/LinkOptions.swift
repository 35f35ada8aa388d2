import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

/// The options that the definitions of shovels and federation upstreams have in common.
struct LinkOptions: ParsableArguments {
    @Option(help: ArgumentHelp("Most messages in flight (default: 1000).", valueName: "count"))
    var prefetchCount: Int64?

    @Option(help: ArgumentHelp("Longest wait between attempts to reconnect (default: 5).", valueName: "seconds"))
    var reconnectDelay: Int64?

    @Option(
        help: ArgumentHelp(
            "Further keys of the definition, as a JSON object. Other options take precedence.", valueName: "json"))
    var definition: JSONObject?

    @Flag(help: "Store the definition as paused. Without this flag, an existing definition keeps its state.")
    var paused = false

    /// Returns the body of a request that sets the parameter. A key whose value is nil is left out.
    func body(_ keys: [String: JSON?], defaults: [String: JSON] = [:]) -> JSON {
        var value = defaults
        if case .object(let given)? = definition?.json { value.merge(given) { _, given in given } }
        value.merge(keys.compactMapValues { $0 }) { _, option in option }
        if let reconnectDelay { value["reconnect-delay"] = .integer(reconnectDelay) }
        return paused ? ["value": .object(value), "paused": true] : ["value": .object(value)]
    }

    /// Combines the URIs of an option and of a file into one JSON value. Returns nil if there are none.
    static func uris(_ given: [String], file: String?) throws(ManagementFailure) -> JSON? {
        var uris = given
        if let file {
            let lines: [Substring]
            do { lines = try TextFile(file).text.split(whereSeparator: \.isWhitespace) } catch {
                throw .refused(status: 400, reason: "\(file): \(error)")
            }
            guard !lines.isEmpty else { throw .refused(status: 400, reason: "\(file): has no URI") }
            uris += lines.map { String($0) }
        }
        return uris.count > 1 ? .array(uris.map { .string($0) }) : uris.first.map { .string($0) }
    }
}

struct LinkArguments: ParsableArguments {
    @Argument(help: "The name of the shovel or upstream.")
    var name: String

    @OptionGroup var vhost: VirtualHostOption

    var path: [String] { [vhost.name, name] }

    func described(as kind: String) -> String { "\(kind) '\(name)' in virtual host '\(vhost.name)'" }
}

protocol LinkResource: Sendable {
    static var configuration: CommandConfiguration { get }
    static var resource: String { get }
    static func table(_ items: [JSON]) -> String
}

struct LinkListCommand<Resource: LinkResource>: ReadingCommand {
    static var configuration: CommandConfiguration { Resource.configuration }

    @OptionGroup var connection: NodeOptions
    @Option(help: "List only this virtual host. By default, all virtual hosts are listed.")
    var vhost: String?
    @OptionGroup var format: FormatOption

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        let path = [Resource.resource] + (vhost.map { [$0] } ?? [])
        let missingResource = vhost.map { "virtual host '\($0)'" } ?? "support for shovels and federation on this node"
        let response = try await namingNotFound(missingResource) { () throws(ManagementFailure) in
            try await client.get(path)
        }
        print(format.isJSON ? response.description : Resource.table(response.array ?? []))
        return true
    }
}

enum LinkKind { case shovel, upstream }

/// An API request that changes one existing shovel or upstream.
protocol LinkAction: Sendable {
    static var configuration: CommandConfiguration { get }
    static var kind: LinkKind { get }
    static func send(_ path: [String], by client: ManagementClient) async throws(ManagementFailure)
}

struct LinkActionCommand<Action: LinkAction>: NodeCommand {
    static var configuration: CommandConfiguration { Action.configuration }

    @OptionGroup var link: LinkArguments
    @OptionGroup var connection: NodeOptions

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        do throws(ManagementFailure) {
            try await Action.send(link.path, by: client)
            return true
        } catch {
            guard case .refused(404, _) = error else { throw error }
            guard Action.kind == .shovel else {
                throw .refused(status: 404, reason: "there is no \(link.described(as: "upstream"))")
            }
            _ = try await link.staticShovel(after: error, client)
            throw .refused(
                status: 405,
                reason: "shovel '\(link.name)' is static: change shovel.static.\(link.name).* or advanced.config on "
                    + "every node, and restart a node")
        }
    }
}
