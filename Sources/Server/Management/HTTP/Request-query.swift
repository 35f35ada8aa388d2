import Hummingbird
import HummingbirdCore
import ManagementFormat

extension Request {
    /// The query parameters. `+` decodes to a space, as forms and most HTTP libraries expect.
    var query: FlatDictionary<Substring, Substring> {
        guard let text = uri.query, text.utf8.contains(UInt8(ascii: "+")) else { return uri.queryParameters }
        return URI("/?" + text.replacing("+", with: "%20")).queryParameters
    }

    var queryObject: JSON { .object(Dictionary(query.map { (String($0.key), .string(String($0.value))) }) { $1 }) }
}
