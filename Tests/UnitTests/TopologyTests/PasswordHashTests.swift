import Testing
import Topology

@Suite struct PasswordHashTests {
    /// The example of RabbitMQ's documentation on passwords: `test12` with the salt 908D C60A.
    @Test func matchesRabbitMQsDocumentedHash() {
        let hash = PasswordHash(password: "test12", salt: 0x908D_C60A)
        #expect(hash.base64 == "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR")
        #expect(PasswordHash(base64: hash.base64) == hash)
        #expect(hash.verify("test12"))
        #expect(!hash.verify("test13"))
        #expect(!hash.verify(""))
    }

    /// RabbitMQ can be configured to use SHA-512, and used MD5 up to version 3.5.
    @Test(arguments: [
        (
            PasswordAlgorithm.sha512,
            "kI3GChuNuIYf8lRbCCxZjgjKwsY19ns6+uFO0zcXRBGA/XGJPYD8OWMy7EB8TaOmAzjP2azv84GbINYwX2cDWb4DHnc="
        ),
        (.md5, "kI3GChNpte2FApYFXScl+0dIluk="),
    ])
    func verifiesSHA512AndMD5Hashes(_ algorithm: PasswordAlgorithm, _ text: String) throws {
        let hash = try #require(PasswordHash(base64: text))
        #expect(hash.algorithm == algorithm && hash.base64 == text)
        #expect(hash.verify("test12") && !hash.verify("test13"))
        var harness = Harness()
        harness.apply(.raiseFeatureLevel(.newest))
        harness.apply(.putUser(UserRecord(name: "u", passwordHash: hash)))
        #expect(try harness.restored().user("u")?.passwordHash == hash)
    }

    @Test(arguments: [
        "", "kI3G", "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2PO",
        "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2PO!",
        "=I3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR",
    ])
    func refusesMalformedHashes(_ text: String) { #expect(PasswordHash(base64: text) == nil) }
}
