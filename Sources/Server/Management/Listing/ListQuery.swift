import Hummingbird
package import ManagementFormat
import Topology

/// What a request wants of a list, as RabbitMQ's API takes it: `columns`, `sort`, `sort_reverse`, and pages by `page`,
/// `page_size`, `name` and `use_regex`.
package struct ListQuery: Sendable {
    /// One page of what has a name.
    package struct Page: Sendable {
        package static let defaultSize = 100
        package static let largestSize = 500

        /// From 1.
        package var number: Int
        package var size: Int
        /// What has to be in the name; nil for everything.
        var name: Filter?
    }

    enum Filter: Sendable {
        case text(String)
        case pattern(PermissionPattern)

        func matches(_ name: String) -> Bool {
            switch self {
            case .text(let text): name.lowercased().contains(text)
            case .pattern(let pattern): pattern.matches(name)
            }
        }
    }

    /// Paths of members to leave in; empty for all.
    package var columns: [[String]] = []
    /// The path of the member to sort by; nil for the order of virtual hosts and names.
    package var sort: [String]?
    package var isReversed = false
    /// Warren's own order, in place of the two above: the largest sum of the members at these paths first, and equal
    /// ones by their names. `sort` takes one member only, and `sort_reverse` turns the names round, too.
    package var most: [[String]] = []
    package var page: Page?

    /// The whole list as it is.
    package var isPlain: Bool { columns.isEmpty && sort == nil && most.isEmpty && !isReversed && page == nil }
    /// Whether what is on a page shows in the names alone.
    var isInOrderOfNames: Bool { most.isEmpty && (sort == nil || sort == ["name"]) }

    /// - Throws: 400 for pages that there are not, and for what is no regular expression.
    package init(_ parameter: (String) -> String?) throws {
        func path(_ text: Substring) -> [String] { text.split(separator: ".").map { String($0) } }
        var known: Set<Substring> = []
        columns = parameter("columns")?.split(separator: ",").filter { known.insert($0).inserted }.map(path) ?? []
        sort = parameter("sort").flatMap { $0.isEmpty ? nil : path($0[...]) }
        isReversed = parameter("sort_reverse") == "true"
        most = parameter("most")?.split(separator: ",").prefix(8).map(path) ?? []
        guard let number = parameter("page") else { return }
        let size = parameter("page_size") ?? "\(Page.defaultSize)"
        guard let number = Int(number), let size = Int(size), number > 0, (1...Page.largestSize).contains(size) else {
            throw HTTPError(
                .badRequest, message: "page must be at least 1, and page_size must be between 1 and \(Page.largestSize)"
            )
        }
        page = Page(number: number, size: size, name: try ListQuery.filter(parameter))
    }

    private static func filter(_ parameter: (String) -> String?) throws -> Filter? {
        guard let name = parameter("name"), !name.isEmpty else { return nil }
        guard parameter("use_regex") == "true" else { return .text(name.lowercased()) }
        guard let pattern = PermissionPattern(ignoringCase: name) else {
            throw HTTPError(.badRequest, message: "'name' is not a valid regular expression: \(name)")
        }
        return .pattern(pattern)
    }

    init(_ request: Request) throws {
        let parameters = request.query
        try self.init { key in parameters[key[...]].map { String($0) } }
    }

    // MARK: Applying

    /// What the request gets of a whole list.
    ///
    /// - Throws: 400 for a page behind the last.
    package func apply(_ items: [JSON]) throws -> JSON {
        try apply(items, name: { $0["name"]?.string ?? "" }, value: { $0[path: $1] }, json: { $0 })
    }

    /// The same of a list that is not JSON yet.
    ///
    /// - Parameters:
    ///   - value: what an item's JSON has at a path.
    ///   - json: asked for the items only that the request gets.
    func apply<Item>(
        _ items: [Item], name: (Item) -> String, value: (Item, [String]) -> JSON, json: (Item) throws -> JSON
    ) throws -> JSON {
        var items = items
        if !most.isEmpty {
            let ranked = items.map { (item: Item) -> (rank: Double, name: String, item: Item) in
                (most.reduce(0.0) { $0 - value(item, $1).number }, name(item), item)
            }
            items = ranked.stablySorted { ($0.rank, $0.name) < ($1.rank, $1.name) }.map(\.item)
        } else if let sort {
            items = items.map { ($0, value($0, sort)) }.stablySorted { $0.1.precedes($1.1) }.map(\.0)
        }
        if isReversed && most.isEmpty { items.reverse() }
        guard let page else { return .array(try items.map { try json($0).narrowed(to: columns) }) }
        let total = items.count
        if let filter = page.name { items = items.filter { filter.matches(name($0)) } }
        let range = try page.range(of: items.count)
        return page.answer(try items[range].map { try json($0).narrowed(to: columns) }, found: items.count, of: total)
            .json
    }
}

extension ListQuery.Page {
    /// The places that are on the page: none on that which follows a full last one, where somebody ends who reads on
    /// while pages are full.
    ///
    /// - Throws: 400 for pages behind that.
    func range(of count: Int) throws -> Range<Int> {
        let (start, isBeyond) = (number - 1).multipliedReportingOverflow(by: size)
        guard !isBeyond, start <= count else {
            throw HTTPError(
                .badRequest, message: "Page out of range, page: \(number) page size: \(size), len: \(count)")
        }
        return start..<min(start + size, count)
    }

    /// A page as RabbitMQ answers it.
    ///
    /// - Parameters:
    ///   - found: items with such a name.
    ///   - total: all items.
    func answer<Item: Encodable & Sendable>(_ items: [Item], found: Int, of total: Int) -> PageView<Item> {
        PageView(
            items: items, item_count: items.count, filtered_count: found, total_count: total, page: number,
            page_size: size, page_count: (found + size - 1) / size)
    }
}

/// A page in RabbitMQ's JSON.
struct PageView<Item: Encodable & Sendable>: Encodable, Sendable {
    var items: [Item]
    var item_count: Int
    var filtered_count: Int
    var total_count: Int
    var page: Int
    var page_size: Int
    var page_count: Int
}

extension PageView<JSON> {
    var json: JSON {
        [
            "items": .array(items), "item_count": .integer(Int64(item_count)),
            "filtered_count": .integer(Int64(filtered_count)), "total_count": .integer(Int64(total_count)),
            "page": .integer(Int64(page)), "page_size": .integer(Int64(page_size)),
            "page_count": .integer(Int64(page_count)),
        ]
    }
}

extension JSON {
    /// The value at a path of members; null where there is none.
    subscript(path path: some Collection<String>) -> JSON {
        path.reduce(self) { value, key in value[key] ?? .null }
    }

    /// With the members at these paths only; all when there are none.
    func narrowed(to columns: [[String]]) -> JSON {
        guard !columns.isEmpty, case .object(let members) = self else { return self }
        var kept: [String: JSON] = [:]
        for column in columns {
            guard let first = column.first, let value = members[first] else { continue }
            guard kept[first] == nil else { continue }
            let rest = columns.filter { $0.first == first }.map { Array($0.dropFirst()) }
            kept[first] = rest.contains([]) ? value : value.narrowed(to: rest)
        }
        return .object(kept)
    }

    /// Whether the value comes first in a sorted list: nothing, then numbers, then texts by their bytes.
    fileprivate func precedes(_ other: JSON) -> Bool {
        switch (self, other) {
        case (.string(let a), .string(let b)): a.utf8.lexicographicallyPrecedes(b.utf8)
        case (.bool(let a), .bool(let b)): !a && b
        default: (rank, number) < (other.rank, other.number)
        }
    }

    private var rank: Int {
        switch self {
        case .null: 0
        case .bool: 1
        case .integer, .unsigned, .number: 2
        case .string: 3
        case .array, .object: 4
        }
    }

    fileprivate var number: Double { double ?? 0 }
}

extension Array {
    /// Equal ones keep their order.
    fileprivate func stablySorted(_ precedes: (Element, Element) -> Bool) -> [Element] {
        enumerated().sorted { a, b in
            if precedes(a.element, b.element) { return true }
            return !precedes(b.element, a.element) && a.offset < b.offset
        }.map(\.element)
    }
}
