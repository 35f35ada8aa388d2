import Management
import ManagementFormat
import Testing

/// RabbitMQ's query parameters for list endpoints.
@Suite struct ListQueryTests {
    private let items: [JSON] = [
        ["name": "orders", "n": .integer(2), "stats": ["rate": .number(0.5), "count": .integer(1)]],
        ["name": "Invoices", "n": .integer(10), "stats": ["rate": .number(7)]],
        ["name": "orders.dead"],
    ]

    private func query(_ parameters: [String: String]) throws -> ListQuery { try ListQuery { parameters[$0] } }

    private func names(_ parameters: [String: String]) throws -> [String] {
        let answer = try query(parameters).apply(items)
        return (answer.array ?? answer["items"]?.array ?? []).compactMap { $0["name"]?.string }
    }

    @Test func queryWithoutParametersIsPlain() throws {
        #expect(try query([:]).isPlain && !query(["page": "1"]).isPlain && !query(["columns": "name"]).isPlain)
    }

    @Test func sortsByNestedFields() throws {
        // Items without the field come first.
        #expect(try names(["sort": "n"]) == ["orders.dead", "orders", "Invoices"])
        #expect(try names(["sort": "stats.rate", "sort_reverse": "true"]) == ["Invoices", "orders", "orders.dead"])
        #expect(try names(["sort": "name"]) == ["Invoices", "orders", "orders.dead"])
    }

    @Test func mostSortsByDescendingSumThenByName() throws {
        #expect(try names(["most": "stats.count,stats.none"]) == ["orders", "Invoices", "orders.dead"])
        let query = ["most": "n,stats.count", "sort": "name", "sort_reverse": "true"]
        #expect(try names(query) == ["Invoices", "orders", "orders.dead"])
    }

    @Test func columnsSelectsFields() throws {
        let answer = try query(["columns": "name,stats.rate"]).apply(items)
        #expect(answer.array?.first == ["name": "orders", "stats": ["rate": .number(0.5)]])
        #expect(answer.array?.last == ["name": "orders.dead"])
    }

    @Test func filtersByName() throws {
        #expect(try names(["page": "1", "name": "ORD"]) == ["orders", "orders.dead"])
        #expect(try names(["page": "1", "name": "^orders$", "use_regex": "true"]) == ["orders"])
        // As in RabbitMQ, `name` is ignored without `page`.
        #expect(try names(["name": "x"]).count == 3)
    }

    @Test func paginates() throws {
        let answer = try query(["page": "2", "page_size": "2"]).apply(items)
        #expect(answer["items"]?.array?.count == 1)
        let counts = ["item_count", "filtered_count", "total_count", "page", "page_size", "page_count"]
        #expect(counts.map { answer[$0]?.integer } == [1, 3, 3, 2, 2, 2])
    }

    private struct Item: Encodable {
        let name: String
        let stats: [String: Int]
        let node: String?
    }

    @Test(arguments: [
        ["page": "2", "page_size": "3", "sort_reverse": "true"], ["columns": "stats.acks,node"],
        ["page": "1", "sort": "stats.acks", "name": "1", "columns": "name"], ["most": "stats.acks"], ["sort": "node"],
    ])
    func encodableListAndItsJSONGiveTheSameResult(parameters: [String: String]) throws {
        let views = (0..<20).map { Item(name: "q\($0)", stats: ["acks": $0 % 7], node: $0 % 3 == 0 ? nil : "n") }
        let json = views.map { item -> JSON in
            let members: [String: JSON?] = [
                "name": .string(item.name), "stats": .object(item.stats.mapValues { .integer(Int64($0)) }),
                "node": item.node.map(JSON.string),
            ]
            return .object(members.compactMapValues(\.self))
        }
        #expect(try query(parameters).apply(views) == query(parameters).apply(json))
    }

    @Test func anEmptyListHasNoPages() throws {
        let answer = try query(["page": "1"]).apply([JSON]())
        #expect(answer["page_count"]?.integer == 0 && answer["items"] == .array([]))
    }

    /// A client that keeps reading until a page is not full requests this page.
    @Test func pageAfterAFullLastPageIsEmpty() throws {
        let answer = try query(["page": "2", "page_size": "3"]).apply(items)
        #expect(answer["item_count"]?.integer == 0 && answer["page_count"]?.integer == 1)
    }

    @Test(arguments: [
        ["page": "3", "page_size": "2"], ["page": "0"], ["page": "x"], ["page": "1", "page_size": "501"],
        ["page": "9223372036854775807"], ["page": "1", "name": "(", "use_regex": "true"],
    ])
    func refusesInvalidPagesAndPatterns(parameters: [String: String]) {
        #expect(throws: (any Error).self) { try query(parameters).apply(items) }
    }
}
