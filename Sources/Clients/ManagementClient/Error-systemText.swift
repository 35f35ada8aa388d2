import Foundation

extension Error {
    /// The system's words for a file operation's failure, such as "No space left on device".
    package var systemText: String {
        let cause = (self as NSError).userInfo[NSUnderlyingErrorKey] as? NSError
        return cause.map { String(cString: strerror(Int32(clamping: $0.code))) } ?? localizedDescription
    }
}
