/// Why a file gives no text. The description follows the file's name.
package enum TextFileFailure: Error, Equatable, CustomStringConvertible {
    case unreadable, unknownEncoding, pipeIsNotUTF8
    case tooLarge(Int)

    package var description: String {
        switch self {
        case .unreadable: "cannot be read"
        case .unknownEncoding: "is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8"
        case .pipeIsNotUTF8: "is not UTF-8"
        case .tooLarge(let limit): "is larger than \(limit) bytes"
        }
    }
}
