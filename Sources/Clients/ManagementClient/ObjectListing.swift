import Foundation
package import ManagementFormat

package enum ObjectListing {
    package static func table(_ objects: [JSON], _ members: [String]) -> String {
        var table = TextTable(members)
        // These fields of a consumer are objects. Their cells show only the name.
        let references = ["queue", "channel_details"]
        for object in objects {
            table.append(
                members.map { ((references.contains($0) ? object[$0]?["name"] : nil) ?? object[$0])?.text ?? "" })
        }
        return table.text
    }
}

extension JSON {
    /// Parses JSON (RFC 8259); nil if the text is invalid.
    package init?(text: String) {
        guard let value = try? JSONText.value(in: String(text)) else { return nil }
        self = value
    }
}
