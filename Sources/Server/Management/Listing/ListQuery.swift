import Hummingbird
package import ManagementFormat
import Topology

/// RabbitMQ's list parameters: `columns`, `sort`, `sort_reverse`, `page`, `page_size`, `name` and `use_regex`.
package struct ListQuery: Sendable {
    package struct Page: Sendable {
        package static let defaultSize = 100
        package static let maxSize = 500

        /// Page numbers start at 1.
        package var number: Int
        package var size: Int
        /// The filter on item names; nil for all items.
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

    /// The paths of the JSON fields to return; empty for all.
    package var columns: [[String]] = []
    /// The path of the JSON field to sort by; nil to sort by virtual host and name.
    package var sort: [String]?
    package var isReversed = false
    /// Warren's own order, which overrides `sort` and `sort_reverse`: descending by the sum of these fields, then by
    /// name. `sort` takes only one field, and `sort_reverse` also reverses the names.
    package var most: [[String]] = []
    package var page: Page?

    /// Whether the query leaves the list unchanged.
    package var isPlain: Bool { columns.isEmpty && sort == nil && most.isEmpty && !isReversed && page == nil }
    /// The paths of the fields that determine the order.
    var sortFields: [[String]] { most.isEmpty ? sort.map { [$0] } ?? [] : most }
    /// Whether names alone determine which items are on a page.
    var isInOrderOfNames: Bool { most.isEmpty && (sort == nil || sort == ["name"]) }

    /// - Throws: 400 for an invalid page number, page size or regular expression.
    package init(_ parameter: (String) -> String?) throws {
        func path(_ text: Substring) -> [String] { text.split(separator: ".").map { String($0) } }
        var seenColumns: Set<Substring> = []
        columns = parameter("columns")?.split(separator: ",").filter { seenColumns.insert($0).inserted }.map(path) ?? []
        sort = parameter("sort").flatMap { $0.isEmpty ? nil : path($0[...]) }
        isReversed = parameter("sort_reverse") == "true"
        most = parameter("most")?.split(separator: ",").prefix(8).map(path) ?? []
        guard let number = parameter("page") else { return }
        let size = parameter("page_size") ?? "\(Page.defaultSize)"
        guard let number = Int(number), let size = Int(size), number > 0, (1...Page.maxSize).contains(size) else {
            throw HTTPError(
                .badRequest, message: "page must be at least 1, and page_size must be between 1 and \(Page.maxSize)"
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

    /// - Parameter value: returns the JSON value of an item's field.
    func sorted<Item>(_ items: [Item], name: (Item) -> String, value: (Item, [String]) -> JSON) -> [Item] {
        var items = items
        if !most.isEmpty {
            let ranked = items.map { (item: Item) -> (rank: Double, name: String, item: Item) in
                (most.reduce(0.0) { $0 - value(item, $1).number }, name(item), item)
            }
            items = ranked.sorted { ($0.rank, $0.name) < ($1.rank, $1.name) }.map(\.item)
        } else if let sort {
            items = items.map { ($0, value($0, sort)) }.sorted { $0.1.precedes($1.1) }.map(\.0)
        }
        if isReversed && most.isEmpty { items.reverse() }
        return items
    }

    /// Sorts, filters and pages a list, and selects its columns. Off the page, only sort keys and names are encoded.
    ///
    /// - Throws: 400 for a page out of range.
    package func apply(_ items: [some Encodable]) throws -> JSON {
        func encode(_ indexes: some Collection<Int>, only paths: [[String]]) throws -> [JSON] {
            try JSON.rows(of: indexes.map { items[$0] }, columns: paths)
        }
        var order = Array(items.indices)
        if sortFields.isEmpty && page?.name == nil {
            if isReversed { order.reverse() }
        } else {
            let keys = try encode(order, only: sortFields + [["name"]])
            func name(_ index: Int) -> String { keys[index]["name"]?.string ?? "" }
            if let filter = page?.name { order = order.filter { filter.matches(name($0)) } }
            order = sorted(order, name: name) { keys[$0][path: $1] }
        }
        let pageItems = try encode(order[page?.range(of: order.count) ?? order.indices], only: columns)
        return page?.answer(pageItems, found: order.count, of: items.count).json ?? .array(pageItems)
    }

    /// Applies the query to a list, or its columns to an object. Returns nil if a `PreFilteredAnswer` needs neither.
    func apply(to value: any Encodable) throws -> JSON? {
        if let answer = value as? any PreFilteredAnswer { return try answer.unqueried.flatMap { try apply(to: $0) } }
        if let list = value as? any EncodableList { return try list.selected(by: self) }
        let answer = try JSON(of: value)
        return try answer.array.map { try apply($0) } ?? answer.narrowed(to: columns)
    }
}

private protocol EncodableList {
    func selected(by query: ListQuery) throws -> JSON
}

extension Array: EncodableList where Element: Encodable {
    fileprivate func selected(by query: ListQuery) throws -> JSON { try query.apply(self) }
}

extension ListQuery.Page {
    /// The indexes on this page. The page after a full last page is empty, for clients that read until a page is short.
    /// Later pages throw 400.
    func range(of count: Int) throws -> Range<Int> {
        let (start, didOverflow) = (number - 1).multipliedReportingOverflow(by: size)
        guard !didOverflow, start <= count else {
            throw HTTPError(
                .badRequest, message: "Page out of range, page: \(number) page size: \(size), len: \(count)")
        }
        return start..<min(start + size, count)
    }

    /// - Parameter found: the number of items that match the name filter, out of `total`.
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
    /// The value at a path of nested keys; null if there is none.
    subscript(path path: some Collection<String>) -> JSON {
        path.reduce(self) { value, key in value[key] ?? .null }
    }

    /// Encodes only the fields at these paths of each item, or all fields if `columns` is empty.
    static func rows(of items: [some Encodable], columns: [[String]]) throws -> [JSON] {
        let members = columns.isEmpty ? nil : Set(columns.compactMap(\.first))
        return try items.map { try JSON(of: $0, members: members).narrowed(to: columns) }
    }

    /// Keeps only the fields at these paths, or all fields if `columns` is empty.
    func narrowed(to columns: [[String]]) -> JSON {
        guard !columns.isEmpty, case .object(let members) = self else { return self }
        var selectedFields: [String: JSON] = [:]
        for column in columns {
            guard let first = column.first, let value = members[first] else { continue }
            guard selectedFields[first] == nil else { continue }
            let isWhole = columns.contains { $0.count == 1 && $0[0] == first }
            selectedFields[first] =
                isWhole ? value : value.narrowed(to: columns.filter { $0.first == first }.map { Array($0.dropFirst()) })
        }
        return .object(selectedFields)
    }

    /// The sort order of JSON values: null, Booleans, numbers, strings by their bytes, then arrays and objects.
    fileprivate func precedes(_ other: JSON) -> Bool {
        switch (self, other) {
        case (.string(let a), .string(let b)): a.precedesInBytes(b)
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
