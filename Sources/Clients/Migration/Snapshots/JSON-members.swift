package import ManagementFormat

extension JSON {
    package func string(_ name: String) -> String { self[name]?.string ?? "" }

    package func items(_ name: String) -> [JSON] { self[name]?.array ?? [] }

    /// The members of an object; empty for any other value. RabbitMQ writes some empty objects as arrays.
    package var members: [String: JSON] {
        if case .object(let members) = self { members } else { [:] }
    }

    /// A copy of the object with one member replaced, or removed if `value` is nil.
    package func setting(_ name: String, to value: JSON?) -> JSON {
        var members = members
        members[name] = value
        return .object(members)
    }
}

extension Array where Element: Hashable {
    /// The first occurrence of each element, in order.
    var withoutDuplicates: [Element] {
        var seen: Set<Element> = []
        return filter { seen.insert($0).inserted }
    }
}
