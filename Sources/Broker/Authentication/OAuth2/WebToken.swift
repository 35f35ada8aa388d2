package import Gateway
import ManagementFormat
package import Primitives
import Topology

/// A signed JSON Web Token in compact form (RFC 7519). Parsing does not verify the signature.
///
/// No refusal quotes a part of the token, because refusals are logged.
package struct WebToken: Sendable {
    package static let sizeLimit = 65_536

    /// The algorithm that the token's header claims. The key and the configuration decide whether it is allowed.
    package let algorithm: SignatureAlgorithm
    package let keyID: String?
    let claims: [String: JSON]
    let signedPart: [UInt8]
    let signature: [UInt8]

    /// Whether a password has the form of a token: three parts, of which the first encodes a JSON object.
    package static func isCandidate(_ password: [UInt8]) -> Bool {
        password.first == UInt8(ascii: "e") && password.count { $0 == UInt8(ascii: ".") } == 2
    }

    package init(parsing text: [UInt8]) throws(LoginRefusal) {
        guard text.count <= WebToken.sizeLimit else {
            throw .refused("the token is larger than \(WebToken.sizeLimit) bytes")
        }
        let parts = text.split(separator: UInt8(ascii: "."), maxSplits: 3, omittingEmptySubsequences: false)
        guard parts.count == 3, let header = Base64.decodeURLSafe(parts[0]).flatMap(JSON.members(_:)),
            let claims = Base64.decodeURLSafe(parts[1]).flatMap(JSON.members(_:)),
            let signature = Base64.decodeURLSafe(parts[2]), header["kid"] == nil || header["kid"]?.string != nil
        else { throw .refused("the password is not a well-formed token") }
        guard let algorithm = header["alg"]?.string.flatMap(SignatureAlgorithm.init) else {
            throw .refused("the token is unsigned, or its algorithm is unknown")
        }
        // RFC 7515, section 4.1.11: a critical extension must be understood, and Warren implements none.
        guard header["crit"] == nil else { throw .refused("the token needs an unsupported extension") }
        self.algorithm = algorithm
        self.claims = claims
        self.signature = signature
        keyID = header["kid"]?.string
        signedPart = Array(text[..<parts[1].endIndex])
    }

    /// Checks `exp` and `nbf`, and returns the time of expiry if there is one.
    package func expiry(isRequired: Bool, now: WallTime) throws(LoginRefusal) -> WallTime? {
        if let start = try time("nbf"), now < start {
            throw .refused("the token is not valid for another \((start.milliseconds - now.milliseconds) / 1000 + 1) s")
        }
        guard let end = try time("exp") else {
            if isRequired { throw .refused("the token has no exp claim") }
            return nil
        }
        guard now < end else {
            throw .refused("the token expired \((now.milliseconds - end.milliseconds) / 1000) s ago")
        }
        return end
    }

    private func time(_ claim: String) throws(LoginRefusal) -> WallTime? {
        guard let value = claims[claim] else { return nil }
        guard let seconds = value.double else { throw .refused("the token's \(claim) claim is not a number") }
        // The upper bound, in the year 2286, keeps an interval in nanoseconds within 64 bits.
        return WallTime(milliseconds: UInt64(min(max(seconds, 0), 1e10)) * 1000)
    }

    /// Whether `iss` names the issuer. Providers differ in whether they end it with a slash.
    func isIssued(by issuer: String) -> Bool {
        guard let claimedIssuer = claims["iss"]?.string else { return false }
        return claimedIssuer == issuer || claimedIssuer == issuer + "/" || claimedIssuer + "/" == issuer
    }
}

extension JSON {
    /// Parses a part of a token, which has no byte order mark, so that its signer cannot have read it differently.
    static func members(_ text: [UInt8]) -> [String: JSON]? {
        guard let text = String(validating: text, as: UTF8.self) else { return nil }
        return if case .object(let members)? = try? JSONText.value(in: text) { members } else { nil }
    }

    static func members(ofDocument text: [UInt8]) -> [String: JSON]? {
        if case .object(let members)? = try? JSONText.value(inBytes: text) { members } else { nil }
    }

    /// The strings of a list, or the words of a string.
    var words: [String] { string?.words ?? array?.compactMap(\.string) ?? [] }
}

extension String {
    var words: [String] { utf8.split(separator: UInt8(ascii: " ")).map { String(decoding: $0, as: UTF8.self) } }
}
