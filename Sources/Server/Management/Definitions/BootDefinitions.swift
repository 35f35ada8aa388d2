package import Foundation
package import Gateway
import GatewayHost
import Hummingbird
package import Logging
import ManagementFormat
import NodeRuntime
import Primitives
package import Topology

/// The definitions that a node loads when it starts, before it serves clients.
package struct BootDefinitions: Sendable {
    private let path: String
    private let definitions: ImportedDefinitions
    private let file: DefinitionsRecord.File

    /// How long a new cluster's import waits for all nodes to join, so that queues get replicas on them.
    private static let clusterTimeout = Duration.seconds(60)

    /// Reads a file, or a directory's `.json` files in name order.
    ///
    /// - Parameter read: the checksum that the cluster remembers is that of a file's bytes.
    /// - Throws: an error that names the first file that cannot be read or is not a JSON object.
    package init(_ path: String, read: (_ file: String) throws -> (bytes: Data, text: String))
        throws(ConfigurationError)
    {
        self.path = path
        var checksum = "0"
        var documents: [ImportedDefinitions] = []
        for file in try BootDefinitions.files(path) {
            do {
                let (bytes, text) = try read(file)
                documents.append(try ImportedDefinitions(Data(text.utf8)))
                checksum = Array(checksum.utf8 + bytes).withUnsafeBytes { "\($0.count)-\(CRC32C.checksum($0))" }
            } catch {
                throw BootDefinitions.failure(file, error)
            }
        }
        definitions = ImportedDefinitions(documents)
        file = DefinitionsRecord.File(path: path, checksum: checksum)
    }

    private static func files(_ path: String) throws(ConfigurationError) -> [String] {
        var isDirectory: ObjCBool = false
        guard FileManager.default.fileExists(atPath: path, isDirectory: &isDirectory), isDirectory.boolValue else {
            return [path]
        }
        guard let names = try? FileManager.default.contentsOfDirectory(atPath: path) else {
            throw ConfigurationError("load_definitions = \(path): cannot be read")
        }
        return names.filter { $0.hasSuffix(".json") }.sorted().map { "\(path)/\($0)" }
    }

    private static func failure(_ path: String, _ error: any Error) -> ConfigurationError {
        ConfigurationError("load_definitions = \(path): \((error as? HTTPError)?.body ?? "\(error)")")
    }

    /// The user that replaces the default user in a new cluster; nil if the definitions grant nobody access.
    package var initialUser: TopologyBootstrap? { definitions.initialUser }

    /// Imports the definitions, or waits until another node has done so, and then admits clients.
    ///
    /// - Parameters:
    ///   - nodes: the expected cluster size.
    ///   - skipsKnown: skips a file that was imported before, which preserves later changes by operators.
    ///   - skipsUnsupported: skips unsupported items and imports the rest.
    /// - Throws: an error that lists all rejected items, or `CancellationError`.
    package func load(
        into view: NodeView, nodes: Int, skipsKnown: Bool, skipsUnsupported: Bool, logger: Logger
    ) async throws {
        let importer = DefinitionsImport(view: view, skipsUnsupported: skipsUnsupported)
        let start = ContinuousClock.now
        while true {
            let isImporter = try await view.read { broker -> Bool? in
                guard broker.loadsDefinitions == true, !broker.topology.isBootstrapped else {
                    return broker.loadsDefinitions
                }
                let isComplete = broker.topology.nodes.count >= nodes && !broker.awaitsPeers()
                return isComplete || ContinuousClock.now > start + BootDefinitions.clusterTimeout ? true : nil
            }
            do {
                if let isImporter {
                    if isImporter {
                        try await load(importer, skipsKnown: skipsKnown, logger)
                    } else if try await verdict(view) == .known {
                        // Another node imported the file. Record this node's checksum, to detect later changes.
                        try await updateImportRecord(view) { [file] in $0.changes(noting: file, isNewest: false) }
                    }
                    return try await view.read { $0.awaitsDefinitions = false }
                }
            } catch is ProposeFailure {
                logger.warning("retrying to load definitions, because the cluster's metadata had no leader")
            } catch is NodeView.Timeout {
                logger.warning("retrying to load definitions, because the cluster did not respond in time")
            } catch let rejection as DefinitionsRefused {
                throw ConfigurationError(
                    "load_definitions = \(path): \(rejection). Set definitions.skip_unsupported = true to load the rest"
                )
            } catch {
                throw BootDefinitions.failure(path, error)
            }
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    private func load(_ importer: DefinitionsImport, skipsKnown: Bool, _ logger: Logger) async throws {
        let view = importer.view
        let importStatus = try await verdict(view)
        switch skipsKnown ? importStatus : .new {
        case .known:
            try await updateImportRecord(view) { [file] in $0.changes(noting: file, isNewest: false) }
            logger.info("definitions are unchanged", metadata: ["path": "\(path)"])
        case .unclear:
            try await updateImportRecord(view) { [file] in $0.changes(noting: file, isNewest: true) }
            logger.warning(
                """
                definitions were not loaded: the cluster already has some of these objects, and there is no record of \
                whether they were changed since. To load them, start with definitions.skip_if_unchanged = false
                """, metadata: ["path": "\(path)"])
        case .new:
            try await updateImportRecord(view) { [file] in $0.changes(beginning: file) }
            let report = try await importer.run(definitions)
            try await updateImportRecord(view) { [file] in $0.changes(noting: file, isNewest: true) }
            for line in report.kept { logger.warning("\(line)", metadata: ["path": "\(path)"]) }
            for line in report.skipped {
                logger.warning("definitions: skipped: \(line)", metadata: ["path": "\(path)"])
            }
            logger.info("definitions are loaded", metadata: ["path": "\(path)"])
        }
    }

    private func verdict(_ view: NodeView) async throws -> DefinitionsRecord.Verdict {
        try await view.read { [file, definitions] broker in
            let topology = broker.topology
            // Objects that exist before the bootstrap completes come from an earlier attempt at this import.
            let isPartlyImported = topology.isBootstrapped && definitions.isPartlyImported(in: topology)
            return DefinitionsRecord(of: broker.nodeID, in: topology).verdict(
                on: file, isPartlyImported: isPartlyImported)
        }
    }

    /// Updates the metadata's record of imported files, which later starts consult.
    private func updateImportRecord(
        _ view: NodeView, _ changes: @escaping @Sendable (DefinitionsRecord) -> [TopologyCommand]
    ) async throws {
        let commands = try await view.read { changes(DefinitionsRecord(of: $0.nodeID, in: $0.topology)) }
        for command in commands { try await view.propose { _ in command }.check() }
    }
}
