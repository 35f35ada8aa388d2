import ArgumentParser
import ManagementClient
import ManagementFormat

protocol ListingCommand: ReadingCommand {
    var format: FormatOption { get }
    var path: [String] { get }
    static var columns: [String] { get }
}

extension ListingCommand {
    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        let path = self.path
        let objects = try await namingNotFound(path.dropFirst().joined(separator: " ")) {
            () throws(ManagementFailure) in
            try await client.list(path)
        }
        print(format.isJSON ? JSON.array(objects).description : ObjectListing.table(objects, Self.columns))
        return true
    }
}

extension NodeCommand {
    /// Deletes the object at an API path. If it does not exist, the error names it as `objectDescription`.
    func delete(
        _ objectDescription: String, at path: [String], query: String = "", by client: ManagementClient
    ) async throws(ManagementFailure) -> Bool {
        _ = try await namingNotFound(objectDescription) { () throws(ManagementFailure) in
            try await client.delete(path, query: query)
        }
        return true
    }

    /// Runs `work`, and rewords a 404 response as "there is no `objectDescription`".
    func namingNotFound<Value: Sendable>(
        _ objectDescription: String, _ work: () async throws(ManagementFailure) -> Value
    ) async throws(ManagementFailure) -> Value {
        do {
            return try await work()
        } catch {
            guard case .refused(404, _) = error else { throw error }
            throw .refused(status: 404, reason: "there is no \(objectDescription)")
        }
    }
}

struct VirtualHostOption: ParsableArguments {
    @Option(name: .customLong("vhost"), help: "The virtual host.")
    var name = "/"
}

struct JSONObject: ExpressibleByArgument {
    var json: JSON

    init?(argument: String) {
        guard let json = JSON(text: argument), case .object = json else { return nil }
        self.json = json
    }
}

struct ArgumentsOption: ParsableArguments {
    @Option(
        name: .customLong("arguments"), help: ArgumentHelp("Optional arguments, as a JSON object.", valueName: "json"))
    var object: JSONObject?

    var json: JSON { object?.json ?? [:] }
}
