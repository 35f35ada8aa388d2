import Primitives
import Testing

@Suite struct URITests {
    @Test func splitsEveryPart() {
        let uri = URI("AMQPS://u:p:@ss@[::1]:5671/a/b?x=1=2&y")
        #expect(uri.scheme == "amqps" && uri.user == "u" && uri.password == "p:@ss")
        #expect(uri.host == "::1" && uri.port == "5671" && uri.path == "a/b")
        #expect(uri.parameters.map(\.name) == ["x", "y"] && uri.parameters.map(\.value) == ["1=2", nil])
        #expect(uri.redacted == "AMQPS://[::1]:5671/a/b")
    }

    @Test func aCombiningMarkHidesNoSeparator() {
        let uri = URI("amqp://u:\u{301}p@h/\u{301}v?\u{301}k")
        #expect(uri.password == "\u{301}p" && uri.host == "h" && uri.path == "\u{301}v" && uri.query == "\u{301}k")
    }

    @Test(arguments: ["", "h:", "h:0", "h:65536", "h:x", "::1", "[::1", "[::1]x", ":1", "[]"])
    func invalidEndpoints(_ text: String) { #expect(URI(text[...]).endpoint(defaultPort: 1) == nil) }

    @Test func hidesPasswords() {
        #expect(URI.hidingPasswords(in: "amqp://u:a,/?@b@h,amqp://v:c@i") == "amqp://u:***@h,amqp://v:***@i")
        #expect(URI.hidingPasswords(in: "amqp://u@h:1") == "amqp://u@h:1")
    }

    @Test func loopback() {
        for host in ["localhost", "::1", "127.1", "127.9.8.7", "::ffff:127.0.0.1"] { #expect(host.isLoopbackHost) }
        for host in [
            "", "127.0.0.+1", "127.example.com", "127.0.0.1.example.com", "128.0.0.1", "::ffff:10.0.0.1", "::",
        ] {
            #expect(!host.isLoopbackHost)
        }
    }

    @Test func percentEncoding() {
        let all = Array(UInt8.min...UInt8.max)
        #expect(all.percentEncoded.utf8.percentDecoded() == all)
        for text in ["%", "%4", "%+5", "%zz"] {
            #expect(text.utf8.percentDecoded() == nil)
            #expect(text.utf8.percentDecoded(isLenient: true) == Array(text.utf8))
        }
    }
}
