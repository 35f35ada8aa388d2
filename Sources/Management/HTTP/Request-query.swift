import Hummingbird
import HummingbirdCore

extension Request {
    /// What stands behind the path's `?`. A `+` is a blank, as forms and the libraries of most languages write it.
    var query: FlatDictionary<Substring, Substring> {
        guard let text = uri.query, text.utf8.contains(UInt8(ascii: "+")) else { return uri.queryParameters }
        return URI("/?" + text.replacing("+", with: "%20")).queryParameters
    }
}
