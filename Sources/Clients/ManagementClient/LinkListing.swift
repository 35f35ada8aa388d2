import Foundation
package import ManagementFormat

package enum LinkListing {
    /// - Parameter shovels: the answer to `/api/shovels`.
    package static func shovels(_ shovels: [JSON]) -> String {
        links(shovels, ["name", "vhost", "source", "destination"]) {
            [$0.text("name"), $0.text("vhost"), describeEnd("src", of: $0), describeEnd("dest", of: $0)]
        }
    }

    /// - Parameter linkStatuses: the answer to `/api/federation-links`.
    package static func federationLinks(_ linkStatuses: [JSON]) -> String {
        links(linkStatuses, ["id", "vhost", "type", "name", "upstream"]) {
            [$0.text("id"), $0.text("vhost"), $0.text("type"), $0.text($0.text("type")), $0.text("upstream")]
        }
    }

    /// - Parameter upstreams: the answer to `/api/federation-upstreams`.
    package static func upstreams(_ upstreams: [JSON]) -> String {
        var table = TextTable(["name", "vhost", "state", "uri", "reason"])
        for upstream in upstreams {
            table.append(
                ["name", "vhost", "state"].map(upstream.text) + [
                    upstream["value"]?.text("uri") ?? "", upstream.text("reason"),
                ])
        }
        return table.text
    }

    package static func shovel(_ status: JSON, definition: JSON) -> String {
        var table = TextTable(["name", status.text("name").printable])
        table.append(["vhost", status.text("vhost")])
        for (heading, cell) in zip(statusHeadings, statusCells(status)) where !cell.isEmpty {
            table.append([heading, cell])
        }
        if case .object(let keys) = definition {
            for (key, value) in keys.sorted(by: { $0.key < $1.key }) { table.append([key, value.text]) }
        }
        return table.text
    }

    private static let statusHeadings = [
        "state", "node", "guarantee", "forwarded", "pending", "last progress", "reason",
    ]

    private static func statusCells(_ link: JSON) -> [String] {
        ["detailed_state", "node", "guarantee", "forwarded", "pending"].map(link.text)
            + [link["last_progress"]?.double.map(age) ?? "", link.text("reason")]
    }

    private static func links(_ links: [JSON], _ headings: [String], _ cells: (JSON) -> [String]) -> String {
        var table = TextTable(headings + statusHeadings)
        for link in links { table.append(cells(link) + statusCells(link)) }
        return table.text
    }

    /// Describes one end of a shovel, such as `orders at amqp://paris`.
    private static func describeEnd(_ prefix: String, of shovel: JSON) -> String {
        let node = shovel[prefix + "_queue"] ?? shovel[prefix + "_address"]
        let name = node?.text ?? shovel[prefix + "_exchange"].map { "exchange \($0.text)" }
        return [name, shovel[prefix + "_uri"]?.text].compactMap { $0 }.joined(separator: " at ")
    }

    private static func age(_ milliseconds: Double) -> String {
        let seconds = Int(min(max(Date().timeIntervalSince1970 - milliseconds / 1_000, 0), 1e10))
        if seconds < 120 { return "\(seconds) s ago" }
        return seconds < 7_200 ? "\(seconds / 60) min ago" : "\(seconds / 3_600) h ago"
    }
}

extension JSON {
    fileprivate func text(_ member: String) -> String { self[member]?.text ?? "" }
}
