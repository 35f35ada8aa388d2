package import Authentication
package import Foundation
import Hummingbird
package import ManagementFormat
package import Topology

/// A parsed definitions document, as a sequence of metadata changes.
package struct ImportedDefinitions: Hashable, Sendable {
    /// The import steps in dependency order. The steps of one stage are independent of each other.
    package private(set) var stages: [[DefinitionStep]]
    /// Shovels and federation are imported last, or they would declare their missing queues with other arguments.
    package private(set) var links: [ImportedLink]
    /// The rejected items. A partly valid item also has an import step for its valid part.
    package private(set) var refusals: [DefinitionsRefusal]
    /// Warnings about items that are imported but have no effect.
    package private(set) var warnings: [String]
    package private(set) var unknownFields: [String]

    /// The maximum size of a document, in bytes.
    package static let sizeLimit = 64 << 20

    /// - Parameters:
    ///   - vhost: overrides each item's virtual host. Cluster-wide items are then ignored.
    ///   - user: the user who requests the import.
    /// - Throws: an `HTTPError` if the document is not a valid JSON object, or has a misspelt field.
    package init(
        _ content: Data, into vhost: String? = nil, by user: String = "", passwordRule: PasswordRule = .any,
        valueLimit: Int = .max
    ) throws {
        let document: JSON
        do {
            document = try JSONText.value(inBytes: content, valueLimit: valueLimit)
        } catch {
            throw HTTPError(.badRequest, message: "the definitions are not valid JSON: \(error)")
        }
        guard case .object(let members) = document else {
            throw HTTPError(.badRequest, message: "the definitions are not a JSON object")
        }
        var reader = DefinitionsReader(document: members, vhost: vhost, user: user)
        reader.passwordRule = passwordRule
        stages = reader.stages()
        if let first = reader.misspellings.first { throw HTTPError(.badRequest, message: first.description) }
        links = reader.links
        refusals = reader.refusals
        warnings = reader.warnings
        unknownFields = reader.unknownFields.sorted()
    }

    package init(_ documents: [ImportedDefinitions]) {
        stages = documents.flatMap(\.stages)
        links = documents.flatMap(\.links)
        refusals = documents.flatMap(\.refusals)
        warnings = documents.flatMap(\.warnings)
        unknownFields = documents.flatMap(\.unknownFields)
    }

    /// The first user who is granted access to a virtual host, if any. It replaces a new cluster's default user.
    package var initialUser: TopologyBootstrap? {
        var users: [String: UserRecord] = [:]
        for step in stages.joined() {
            switch step.change {
            case .put(.putUser(let user)), .user(let user): users[user.name] = user
            case .put(.setPermissions(let name, let vhost, let configure, let write, let read)):
                guard let user = users[name] else { continue }
                return TopologyBootstrap(vhost: vhost, user: user, configure: configure, write: write, read: read)
            default: continue
            }
        }
        return nil
    }
}

/// A shovel, a federation upstream or an upstream set in a document.
package struct ImportedLink: Hashable, Sendable {
    package var item: String
    package var id: LinkName
    package var value: TopologyValue
    package var isValid: Bool
    /// The paused flag applies only if the cluster does not have the link yet.
    package var isPaused: Bool
    package var user: String
}

package struct DefinitionStep: Hashable, Sendable {
    package enum Change: Hashable, Sendable {
        /// A command that does not depend on the existing metadata.
        case put(TopologyCommand)
        /// A user whose password hash is unusable. An existing user keeps the current password.
        case user(UserRecord)
        /// A virtual host and its JSON. Omitted fields keep their values.
        case virtualHost(String, JSON)
        /// A queue, which is declared unless it exists.
        case queue(DefinedQueue)
    }

    /// The item's display name, such as `queue 'q' in vhost '/'`.
    package var item: String
    package var change: Change

    package init(_ item: String, _ change: Change) {
        self.item = item
        self.change = change
    }
}
