package import Foundation

/// A `multipart/form-data` body (RFC 7578), in which browsers and some tools upload a document.
package struct MultipartForm: Sendable {
    private let boundary: String

    /// Returns nil unless the content type is `multipart/form-data` with a valid boundary.
    package init?(contentType: String) {
        let parts = contentType.split(separator: ";").map { $0.trimmingCharacters(in: .whitespaces) }
        guard parts.first?.lowercased() == "multipart/form-data",
            let parameter = parts.first(where: { $0.lowercased().hasPrefix("boundary=") })
        else { return nil }
        boundary = parameter.dropFirst("boundary=".count).trimmingCharacters(in: ["\""])
        // RFC 2046, section 5.1.1, limits the boundary's length.
        guard (1...70).contains(boundary.utf8.count) else { return nil }
    }

    /// The content of the first field of this name; nil when there is none.
    package func field(_ name: String, in body: Data) -> Data? {
        var delimiter = body.range(of: Data("--\(boundary)".utf8))
        while let start = delimiter {
            let rest = start.upperBound..<body.endIndex
            guard let end = body.range(of: Data("\r\n--\(boundary)".utf8), in: rest) else { return nil }
            let part = start.upperBound..<end.lowerBound
            if let blankLine = body.range(of: Data("\r\n\r\n".utf8), in: part),
                MultipartForm.isNamed(
                    name, String(decoding: body[part.lowerBound..<blankLine.lowerBound], as: UTF8.self))
            {
                return Data(body[blankLine.upperBound..<end.lowerBound])
            }
            delimiter = end
        }
        return nil
    }

    private static func isNamed(_ name: String, _ headers: String) -> Bool {
        headers.split(whereSeparator: \.isNewline).contains { header in
            let parts = header.split(separator: ";").map { $0.trimmingCharacters(in: .whitespaces) }
            return parts.first?.lowercased().hasPrefix("content-disposition:") == true
                && parts.contains { $0 == "name=\"\(name)\"" || $0 == "name=\(name)" }
        }
    }
}
