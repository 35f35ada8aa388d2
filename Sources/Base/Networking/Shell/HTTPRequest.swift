package import NIOCore
package import NIOHTTP1

/// A request with its whole body. The connection adds `Host` and `Content-Length`.
package struct HTTPRequest: Sendable {
    package var method: HTTPMethod
    package var url: HTTPURL
    package var headers: HTTPHeaders
    package var body: ByteBuffer
    /// Whether the server may receive the request twice. If not, the request always gets a new connection.
    package var isRepeatable = true

    package init(_ method: HTTPMethod, _ url: HTTPURL, headers: HTTPHeaders, body: ByteBuffer) {
        self.method = method
        self.url = url
        self.headers = headers
        self.body = body
    }

    package init(get url: HTTPURL) { self.init(.GET, url, headers: [:], body: ByteBuffer()) }

    package init(post url: HTTPURL, form parameters: [(name: String, value: [UInt8])]) {
        self.init(
            .POST, url, headers: ["Content-Type": "application/x-www-form-urlencoded"],
            body: ByteBuffer(string: HTTPURL.formEncoded(parameters)))
    }
}

package struct HTTPResponse: Sendable {
    let head: HTTPResponseHead
    package internal(set) var body: [UInt8] = []

    package var status: Int { Int(head.status.code) }

    /// Where a redirect leads; nil for any other response.
    package var redirectLocation: String? {
        [301, 302, 303, 307, 308].contains(status) ? head.headers.first(name: "Location") : nil
    }
}
