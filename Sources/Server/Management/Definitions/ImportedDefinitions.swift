package import Authentication
package import Foundation
import Hummingbird
package import ManagementFormat
package import Topology

/// A document of definitions as the changes that bring it about.
package struct ImportedDefinitions: Hashable, Sendable {
    /// In the order in which they build on each other; those of one stage need nothing of each other.
    package private(set) var stages: [[DefinitionStep]]
    /// Imported after all stages, because a link that starts would declare its missing queues with other arguments.
    package private(set) var links: [ImportedLink]
    /// What cannot be taken. Where a part of an item can, there is a step for that part.
    package private(set) var refusals: [DefinitionsRefusal]
    /// What comes in and has no effect, for people.
    package private(set) var kept: [String]
    /// What means nothing and is left out, for people.
    package private(set) var unknownFields: [String]

    /// The largest document taken, in bytes.
    package static let sizeLimit = 64 << 20

    /// Reads a document.
    ///
    /// - Parameters:
    ///   - vhost: takes the place of the items' own virtual hosts; what belongs to none is then left alone.
    ///   - user: who asks for it.
    /// - Throws: an `HTTPError` that says where the document is no JSON object.
    package init(
        _ content: Data, into vhost: String? = nil, by user: String = "", passwordRule: PasswordRule = .any
    ) throws {
        let document: JSON
        do {
            document = try JSONText.value(in: content)
        } catch {
            throw HTTPError(.badRequest, message: "the definitions are not valid JSON: \(error)")
        }
        guard case .object(let members) = document else {
            throw HTTPError(.badRequest, message: "the definitions are not a JSON object")
        }
        var reader = DefinitionsReader(document: members, vhost: vhost, user: user)
        reader.passwordRule = passwordRule
        stages = reader.stages()
        links = reader.links
        refusals = reader.refusals
        kept = reader.kept
        unknownFields = reader.unknownFields.sorted()
    }

    /// Several documents, one after the other.
    package init(_ documents: [ImportedDefinitions]) {
        stages = documents.flatMap(\.stages)
        links = documents.flatMap(\.links)
        refusals = documents.flatMap(\.refusals)
        kept = documents.flatMap(\.kept)
        unknownFields = documents.flatMap(\.unknownFields)
    }

    /// What a new cluster begins with in place of the default user: the first user who is given access to a virtual
    /// host. Nil when nobody is.
    package var founder: TopologyBootstrap? {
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
    /// How the import's report names it.
    package var item: String
    package var id: LinkName
    package var value: TopologyValue
    package var isValid: Bool
    /// Applies only if the cluster does not have the link yet.
    package var isPaused: Bool
    package var user: String
}

/// One change, and what it is about.
package struct DefinitionStep: Hashable, Sendable {
    /// What a document can ask for.
    package enum Change: Hashable, Sendable {
        /// The same whatever there is already.
        case put(TopologyCommand)
        /// A user whose password nobody knows here; one who is there keeps his.
        case user(UserRecord)
        /// A virtual host by its JSON; what that leaves out stays as it is.
        case virtualHost(String, JSON)
        /// A queue, unless there is one of its name.
        case queue(DefinedQueue)
    }

    /// For people, such as `queue 'q' in vhost '/'`.
    package var item: String
    package var change: Change

    package init(_ item: String, _ change: Change) {
        self.item = item
        self.change = change
    }
}
