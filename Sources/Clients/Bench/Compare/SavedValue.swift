package import ManagementFormat

/// A part of a saved run. A missing or null member reads as nil, and one of another type is remembered as a defect.
package struct SavedValue {
    private final class Defects { var first: String? }

    private let json: JSON?
    private let path: String
    private let defects: Defects

    package init(_ json: JSON) { self.init(json, "", Defects()) }

    private init(_ json: JSON?, _ path: String, _ defects: Defects) {
        (self.json, self.path, self.defects) = (json == .null ? nil : json, path, defects)
    }

    /// What was wrong with the first member of the document that could not be read.
    package var defect: String? { defects.first }
    package var exists: Bool { json != nil }

    private func read<Value>(_ expectation: String, _ convert: (JSON) -> Value?) -> Value? {
        let value = json.flatMap(convert)
        if value == nil && exists { defects.first = defects.first ?? "'\(path.dropFirst())' must be \(expectation)" }
        return value
    }

    package subscript(name: String) -> SavedValue {
        let members = read("an object") { if case .object(let members) = $0 { members } else { nil } }
        return SavedValue(members?[name], "\(path).\(name)", defects)
    }

    /// This value, whose absence is a defect.
    package var required: SavedValue {
        if !exists { defects.first = defects.first ?? "'\(path.dropFirst())' is missing" }
        return self
    }

    /// A count or a time. The limit keeps the arithmetic on an edited file from overflowing.
    package var number: Double? { read("a number from 0 to 10^12") { $0.double.flatMap { 0..<1e12 ~= $0 ? $0 : nil } } }
    var signedNumber: Double? { read("a number") { $0.double.flatMap { abs($0) < 1e15 ? $0 : nil } } }
    package var flag: Bool? { read("true or false", \.bool) }
    package var text: String? { read("a string", \.string) }
    package var items: [SavedValue] {
        (read("a list", \.array) ?? []).enumerated().map { SavedValue($1, "\(path)[\($0)]", defects) }
    }
}
