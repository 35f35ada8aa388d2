import HTTPTypes
import Management
import Testing

/// Which web origins may make a browser send requests that change state.
@Suite struct TrustedOriginsTests {
    private func isForeign(_ headers: [(String, String)], host: String = "node:15672") throws -> Bool {
        var fields = HTTPFields()
        for (name, value) in headers { fields[try #require(HTTPField.Name(name))] = value }
        return TrustedOrigins(["https://Console.example.com"]).isForeign(fields, host: host)
    }

    @Test(arguments: [
        // A client that is not a browser.
        [],
        [("Sec-Fetch-Site", "same-origin"), ("Origin", "http://proxy")], [("Sec-Fetch-Site", "none")],
        // Over plain HTTP, browsers send only `Origin` or `Referer`.
        [("Origin", "http://node:15672")], [("Origin", "http://NODE:15672")],
        [("Referer", "http://node:15672/#/queues")],
        // A proxy that is listed as trusted.
        [("Origin", "https://console.example.com")], [("Referer", "https://console.example.com/a/b")],
    ])
    func acceptsTrustedRequests(headers: [(String, String)]) throws { #expect(try !isForeign(headers)) }

    @Test(arguments: [
        [("Sec-Fetch-Site", "cross-site")], [("Sec-Fetch-Site", "same-site")],
        [("Sec-Fetch-Site", "cross-site"), ("Origin", "http://node:15672")],
        [("Origin", "http://evil.test")], [("Origin", "null")], [("Origin", "http://node")],
        [("Origin", "http://node:15672.evil.test")], [("Origin", "")],
        [("Referer", "http://evil.test/?http://node:15672/")],
    ])
    func refusesCrossOriginRequests(headers: [(String, String)]) throws { #expect(try isForeign(headers)) }
}
