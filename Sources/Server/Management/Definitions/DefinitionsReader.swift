import Authentication
import Gateway
import Hummingbird
package import ManagementFormat
package import Topology

/// Parses the sections of a definitions document from RabbitMQ 3.0 or later.
struct DefinitionsReader {
    /// The target virtual host, which overrides each item's `vhost`.
    let vhost: String?
    let user: String
    var passwordRule = PasswordRule.any

    private(set) var refusals: [DefinitionsRefusal] = []
    /// Other spellings of known fields. They cannot be skipped, because the item may restrict access.
    private(set) var misspellings: [DefinitionsRefusal] = []
    /// Warnings about items that are stored but have no effect.
    private(set) var warnings: [String] = []
    private(set) var unknownFields: Set<String> = []

    /// Shovels and federation definitions, which are imported after all other items.
    var links: [ImportedLink] = []

    private let document: [String: JSON]
    private(set) var itemName = ""
    /// Limits are deferred until their user or virtual host has been created.
    private var limits: [DefinitionStep] = []

    typealias Change = DefinitionStep.Change

    init(document: [String: JSON], vhost: String?, user: String) {
        self.vhost = vhost
        self.user = user
        self.document = document
        for name in document.keys.sorted() {
            do { try name.checkSpelling(among: DefinitionsSection.allCases.map(\.rawValue)) } catch {
                misspellings.append(DefinitionsRefusal("the definitions", error))
            }
        }
    }

    mutating func stages() -> [[DefinitionStep]] {
        var stages: [[DefinitionStep]] = []
        if vhost == nil {
            stages.append(read(.users) { try $0.user($1) })
            stages.append(read(.vhosts) { try $0.virtualHost($1) })
            stages.append(
                limits + read(.permissions) { [.put(try $0.permission($1))] }
                    + read(.topicPermissions) { [.put(try $0.topicPermission($1))] }
                    + read(.globalParameters) { try $0.globalParameter($1) } + unknownTopLevelFieldSteps())
            limits = []
        } else if let vhost {
            stages.append(readVirtualHostSettings(vhost))
        }
        stages.append(
            read(.exchanges) { try $0.exchange($1) }
                + read(.policies) { try $0.policy(.user, $1, try $0.vhostName(of: $1)) }
                + read(.parameters) { try $0.parameter($1) } + limits)
        stages.append(read(.queues) { try $0.queue($1) })
        stages.append(read(.bindings) { try $0.binding($1) })
        return stages.filter { !$0.isEmpty }
    }

    private mutating func read(
        _ section: DefinitionsSection, _ read: (inout DefinitionsReader, JSON) throws -> [Change]
    ) -> [DefinitionStep] {
        let items: [JSON]
        switch document[section.rawValue] {
        case nil, .null?: return []
        case .array(let elements)?: items = elements
        case _?:
            refusals.append(DefinitionsRefusal("'\(section.rawValue)'", "must be a list"))
            return []
        }
        return items.enumerated().flatMap { index, rawItem -> [DefinitionStep] in
            // Only bindings keep 2.0 distinct from 2, because headers exchanges compare types.
            let (item, extraFields) = section.split(section == .bindings ? rawItem : rawItem.withWholeNumbers)
            itemName = section.itemName(of: item, in: vhost ?? item["vhost"]?.string)
            if itemName.contains(" ''") { itemName += " (number \(index + 1) of \(section.rawValue))" }
            do { try section.checkSpelling(of: extraFields.keys) } catch {
                misspellings.append(DefinitionsRefusal(itemName, error))
            }
            do {
                let steps = try read(&self, item).map { DefinitionStep(itemName, $0) }
                if section == .vhosts {
                    return steps + [try stepKeepingExtraFields(extraFields, item)].compactMap { $0 }
                }
                unknownFields.formUnion(extraFields.keys.map { "'\($0)' of \(section.rawValue)" })
                return steps
            } catch {
                refuse(error)
                return []
            }
        }
    }

    mutating func refuse(_ error: any Error) { refusals.append(DefinitionsRefusal(itemName, error)) }

    mutating func warnNoEffect(_ what: String) { warn("\(what) has no effect in Warren") }

    mutating func warn(_ sentence: String) { warnings.append("\(itemName): \(sentence)") }

    func vhostName(of item: JSON) throws -> String {
        if let name = vhost ?? item["vhost"]?.string { return name }
        guard item["vhost"] ?? .null == .null else { throw HTTPError(.badRequest, message: "'vhost' must be a string") }
        throw HTTPError(
            .badRequest,
            message: "no virtual host is given; import the definitions of a single virtual host into a "
                + "named virtual host")
    }

    // MARK: Users and virtual hosts

    private mutating func user(_ item: JSON) throws -> [Change] {
        let name = try item.text(of: "name")
        readLimits(item["limits"], of: .user(name))
        do {
            return [.put(.putUser(try UserRecord(name: name, item, rule: passwordRule)))]
        } catch {
            guard case .object(var members) = item, members["password_hash"] != nil else { throw error }
            members["password_hash"] = nil
            let record = try UserRecord(name: name, .object(members), rule: passwordRule)
            refuse(error)
            return [.user(record)]
        }
    }

    private mutating func virtualHost(_ item: JSON) throws -> [Change] {
        let name = try item.text(of: "name")
        readLimits(item["limits"], of: .virtualHost(name))
        do {
            _ = try VirtualHostRecord(name, definition: item, nil)
            return [.virtualHost(name, item)]
        } catch {
            refuse(error)
            let text = item["description"] ?? item["metadata"]?["description"] ?? .null
            return [.virtualHost(name, ["description": text])]
        }
    }

    /// Reads the description and the default queue type from a single virtual host's export.
    private mutating func readVirtualHostSettings(_ vhost: String) -> [DefinitionStep] {
        itemName = "vhost '\(vhost)'"
        let members = ["description", "default_queue_type"]
        let settings = document.filter { members.contains($0.key) && !["", .null].contains($0.value) }
        do {
            _ = try VirtualHostRecord(vhost, definition: .object(settings), nil)
            return settings.isEmpty ? [] : [DefinitionStep(itemName, .virtualHost(vhost, .object(settings)))]
        } catch {
            refuse(error)
            return []
        }
    }

    /// Stores a virtual host's tags and unknown fields for the next export.
    private mutating func stepKeepingExtraFields(_ fields: [String: JSON], _ item: JSON) throws -> DefinitionStep? {
        var members = fields
        if case .object(let metadata)? = item["metadata"] { members.merge(metadata) { first, _ in first } }
        for name in ["description", "default_queue_type"] { members[name] = nil }
        guard !members.isEmpty else { return nil }
        members = members.filter { $0.value != [] && $0.value != .null && $0.value != false }
        for name in members.keys.sorted() where name != "tags" { warnNoEffect(name) }
        return DefinitionStep(itemName, .put(KeptDefinitions.members(members, of: try item.text(of: "name"))))
    }

    private func permission(_ item: JSON) throws -> TopologyCommand {
        .setPermissions(
            user: try item.text(of: "user"), vhost: try vhostName(of: item), configure: try item.pattern("configure"),
            write: try item.pattern("write"), read: try item.pattern("read"))
    }

    private func topicPermission(_ item: JSON) throws -> TopologyCommand {
        .setTopicPermissions(
            user: try item.text(of: "user"), vhost: try vhostName(of: item), exchange: try item.text(of: "exchange"),
            write: try item.pattern("write"), read: try item.pattern("read"))
    }

    /// Anything but an object is ignored, because RabbitMQ writes `[]` for no limits.
    mutating func readLimits(_ value: JSON?, of owner: UsageOwner) {
        guard case .object(let members)? = value else { return }
        for (name, value) in members.sorted(by: { $0.key < $1.key }) where value != .null {
            do {
                let (limit, number) = try Limits.check(
                    name, value.writtenInteger.map { .integer($0) } ?? value, of: owner)
                limits.append(DefinitionStep(itemName, .put(.setLimit(limit, of: owner, number))))
            } catch {
                refuse(error)
            }
        }
    }

    // MARK: Cluster-wide items

    private func globalParameter(_ item: JSON) throws -> [Change] {
        let name = try item.text(of: "name")
        guard !DefinitionsDocument.isInternal(name) else { return [] }
        let parameter = GlobalParameter(name: name, value: (item["value"] ?? .null).topologyValue)
        if let problem = parameter.problem { throw Refusals.validationFailed(problem) }
        return [.put(.setParameter(name: name, parameter.value))]
    }

    /// Stores unknown top-level fields for the next export, unless they are too large.
    private mutating func unknownTopLevelFieldSteps() -> [DefinitionStep] {
        let known = DefinitionsDocument.members.union(DefinitionsSection.allCases.map(\.rawValue))
        return document.filter { !known.contains($0.key) }.sorted { $0.key < $1.key }.compactMap { name, value in
            let command = KeptDefinitions.member(name, value)
            guard command.isDecodable else {
                unknownFields.insert("'\(name)' of the document")
                return nil
            }
            return DefinitionStep("'\(name)'", .put(command))
        }
    }
}

extension VirtualHostRecord {
    /// Parses an item of `vhosts`. Some RabbitMQ versions write its settings only under `metadata`.
    package init(_ name: String, definition item: JSON, _ current: VirtualHostRecord?) throws {
        let known = try VirtualHostRecord(name, item["metadata"] ?? .object([:]), current)
        try self.init(name, item, known)
    }
}
