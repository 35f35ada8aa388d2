import GatewayHost
import Hummingbird
import ManagementFormat
import Messages
import NodeRuntime
import QueueHost
import QuorumQueue
import Topology

extension MessageSelection {
    static let members = ["state", "ids", "filter", "text", "origin", "reason", "first_death", "count", "after", "end"]
    private static let idLimit = 10_000
    /// Marks a cursor as a position in delivery order, so that a follow-up request keeps the order of the first.
    private static let deliveryOrderFlag: UInt64 = 1 << 62

    /// Reads a request's body or its `queryObject`, leaving other fields to the caller. Throws 400 for an invalid one.
    init(_ json: JSON) throws {
        func string(_ key: String) throws -> String? { json[key] ?? .null == .null ? nil : try json.text(of: key) }
        let name = try string("state") ?? MessageStatus.ready.name
        guard let state = MessageStatus.allCases.first(where: { $0.name == name }) else {
            let names = MessageStatus.allCases.map(\.name).joined(separator: ", ")
            throw HTTPError(.badRequest, message: "'state' must be one of \(names)")
        }
        self.init(state: state)
        ids = try Self.ids(in: json["ids"] ?? .null)
        // An empty search is not a criterion, so that it cannot select all messages by accident.
        filter = try string("filter").flatMap { $0.isEmpty ? nil : $0 }
        text = try string("text").flatMap { $0.isEmpty ? nil : $0 }
        origin = try string("origin").map { _ in try json.name(of: "origin") }
        reason = try string("reason").map { _ in try json.name(of: "reason") }
        usesFirstDeath = try json.flag("first_death") ?? false
        count = try json.wholeNumber("count").map { Int(clamping: $0) }
        let cursor = try json.wholeNumber("after") ?? 0
        isByPlace = cursor >> 62 == 1 && ids == nil
        after = MessageID(rawValue: isByPlace ? cursor - Self.deliveryOrderFlag : cursor)
        end = try json.wholeNumber("end").map { MessageID(rawValue: $0) }
        do { _ = try MessageSearch(filter: filter, text: text) } catch {
            throw HTTPError(.badRequest, message: error.reason)
        }
    }

    /// Orders each replacement message at the queue position of the message that it replaced. A selection with IDs or a
    /// cursor keeps its order, because it would otherwise select other messages.
    mutating func preferDeliveryOrder() {
        if after.rawValue == 0, ids == nil { isByPlace = true }
    }

    /// The `after` of the request that follows a page.
    func cursor(after page: BrowsedPage) -> String? {
        page.next.map { cursor($0, isPlace: isByPlace && page.hasInheritedPlaces) }
    }

    private func cursor(_ id: MessageID, isPlace: Bool) -> String {
        String(id.rawValue | (isPlace ? Self.deliveryOrderFlag : 0))
    }

    var parameters: [String: String] {
        let all: [String: String?] = [
            "state": state.name, "ids": ids?.map(\.text).joined(separator: ","), "filter": filter, "text": text,
            "origin": origin, "reason": reason, "after": cursor(after, isPlace: isByPlace), "end": end?.text,
            "first_death": usesFirstDeath ? "true" : nil,
        ]
        return all.compactMapValues { $0 }
    }

    private static func ids(in json: JSON) throws -> [MessageID]? {
        guard json != .null else { return nil }
        let splitIDs = json.string?.split(separator: ",", maxSplits: idLimit).map { JSON.string(String($0)) }
        let items = splitIDs ?? json.array ?? [json]
        guard items.count <= idLimit else {
            throw HTTPError(.badRequest, message: "'ids' has more than \(idLimit) IDs")
        }
        let numbers = try items.map { item in
            guard let number = item.writtenInteger, number >= 0 else {
                throw HTTPError(.badRequest, message: "'ids' must be a list of message IDs, which are decimal numbers")
            }
            return UInt64(number)
        }
        return Set(numbers).sorted().map { MessageID(rawValue: $0) }
    }
}

extension MessageID {
    /// The ID in the HTTP API. It is a string, because JavaScript would round a large number.
    var text: String { String(rawValue) }
}

extension MessageStatus {
    var name: String {
        switch self {
        case .ready: "ready"
        case .delayed: "delayed"
        case .unacknowledged: "unacknowledged"
        case .parked: "parked"
        }
    }
}
