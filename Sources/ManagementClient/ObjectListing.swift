import Foundation
public import ManagementFormat

/// Objects of the API as a table.
public enum ObjectListing {
    /// A row for each object, with these members.
    public static func table(_ objects: [JSON], _ members: [String]) -> String {
        var table = TextTable(members)
        for object in objects { table.append(members.map { object[$0]?.text ?? "" }) }
        return table.text
    }
}

extension JSON {
    /// The value that a text stands for (RFC 8259); nil when it is none.
    public init?(text: String) {
        guard let value = try? JSONText.value(in: Data(text.utf8)) else { return nil }
        self = value
    }
}
