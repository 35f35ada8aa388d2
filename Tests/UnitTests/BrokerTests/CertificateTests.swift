import AMQP
import Gateway
import Primitives
import Testing
import Topology

@Suite struct CertificateTests {
    /// Encodes one value in ASN.1 DER.
    private static func der(_ tag: UInt8, _ content: [UInt8]) -> [UInt8] {
        let length: [UInt8] =
            content.count < 128
            ? [UInt8(content.count)] : [0x82, UInt8(content.count >> 8), UInt8(content.count & 255)]
        return [tag] + length + content
    }

    private static func attribute(_ type: [UInt8], _ value: [UInt8], tag: UInt8 = 0x0c) -> [UInt8] {
        der(0x30, der(0x06, type) + der(tag, value))
    }

    /// A certificate whose subject consists of these attribute sets.
    private static func certificate(_ sets: [[UInt8]]) -> [UInt8] {
        let subject = der(0x30, sets.flatMap { der(0x31, $0) })
        // Ed25519 has no parameters. The subject is read without verifying the signature.
        let algorithm = der(0x30, der(0x06, [0x2b, 0x65, 0x70]))
        let time = der(0x17, Array("260101000000Z".utf8))
        let key = der(0x30, algorithm + der(0x03, [0] + Array(repeating: 7, count: 32)))
        let fields = [der(0xa0, der(0x02, [2])), der(0x02, [1]), algorithm, der(0x30, []), der(0x30, time + time)]
        let body = Array((fields + [subject, key]).joined())
        return der(0x30, der(0x30, body) + algorithm + der(0x03, Array(repeating: 0, count: 65)))
    }

    private static let sampleCertificate = certificate([
        attribute([0x55, 4, 10], Array("Ducks, \"Inc\"".utf8)),
        attribute([0x55, 4, 3], Array("ann".utf8)) + attribute([0x55, 4, 3], [0, 0x62, 0, 0xf6], tag: 0x1e),
        attribute([0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1], Array("#a@b".utf8), tag: 0x16),
        attribute([0x2a, 3, 0x84, 0], Array(" x ".utf8), tag: 0x14),
    ])

    @Test func readsTheSubjectAsRabbitMQWritesIt() throws {
        let subject = try #require(CertificateSubject(certificate: CertificateTests.sampleCertificate))
        #expect(subject.commonName == "ann,bö")
        #expect(
            subject.distinguishedName
                == "1.2.3.512=\\ x\\ ,EMAILADDRESS=\\#a@b,CN=ann+CN=b\\C3\\B6,O=Ducks\\, \\\"Inc\\\"")
        #expect(CertificateSubject(certificate: CertificateTests.certificate([]))?.commonName == nil)
    }

    @Test func readsValuesOfEveryType() {
        func commonName(_ value: [UInt8], tag: UInt8) -> String? {
            let attribute = CertificateTests.attribute([0x55, 4, 3], value, tag: tag)
            return CertificateSubject(certificate: CertificateTests.certificate([attribute]))?.commonName
        }
        #expect(commonName([0xf6], tag: 0x14) == "ö")
        #expect(commonName([0, 0, 0, 0xf6], tag: 0x1c) == "ö")
        #expect(commonName(Array("ö".utf8), tag: 0x16) == "ö")
        #expect(commonName([0, 0x61], tag: 0x03) == "\0a")
        #expect(commonName([], tag: 0x0c) == "")
    }

    @Test func truncatedOrCorruptCertificatesDoNotCrash() {
        let intact = CertificateTests.sampleCertificate
        for count in 0..<intact.count { _ = CertificateSubject(certificate: Array(intact[..<count])) }
        var random = SeededRandom(seed: 3)
        for _ in 0..<5_000 {
            var damaged = intact
            for _ in 0..<3 { damaged[Int(random.next(below: UInt64(intact.count)))] = UInt8(random.next(below: 256)) }
            _ = CertificateSubject(certificate: damaged)?.distinguishedName
        }
    }

    private func login(_ configuration: BrokerConfiguration, _ subject: CertificateSubject?) -> [String] {
        let cluster = TestCluster(configuration: configuration)
        let hash = PasswordHash(password: "x", salt: 7)
        cluster.change(.putUser(UserRecord(name: "ann", passwordHash: hash, tags: [])))
        let client = TestClient(cluster, certificateSubject: subject, isEncrypted: true)
        client.sendBytes(ProtocolHeader.octets)
        let properties: FieldTable = ["capabilities": .table(["authentication_failure_close": true])]
        client.send(
            .connectionStartOk(
                ConnectionStartOk(clientProperties: properties, mechanism: "EXTERNAL", response: Bytes(""))),
            channel: 0)
        return client.read()
    }

    @Test func externalMechanismLogsInByCertificateName() throws {
        var configuration = BrokerConfiguration()
        configuration.logins.certificateName = .commonName
        configuration.logins.mechanisms = [.external]
        let ann = CertificateTests.certificate([CertificateTests.attribute([0x55, 4, 3], Array("ann".utf8))])
        let refusal =
            "connection.close 403 ACCESS_REFUSED - Login was refused using authentication mechanism EXTERNAL. For "
            + "details see the broker logfile."
        #expect(
            login(configuration, CertificateSubject(certificate: ann)) == ["connection.start", "connection.tune"])
        #expect(
            login(configuration, CertificateSubject(certificate: CertificateTests.sampleCertificate))
                == ["connection.start", refusal])
        #expect(login(configuration, nil) == ["connection.start", refusal])
        configuration.logins.certificateName = .distinguishedName
        #expect(login(configuration, CertificateSubject(certificate: ann)) == ["connection.start", refusal])
    }
}
