import ManagementFormat

/// The response of a provider's token endpoint (RFC 6749, section 5).
struct TokenAnswer {
    private static let standardErrors = [
        "invalid_request", "invalid_client", "invalid_grant", "unauthorized_client", "unsupported_grant_type",
        "invalid_scope",
    ]

    let status: Int
    private let members: [String: JSON]

    init(status: Int, body: [UInt8]) {
        self.status = status
        members = JSON.members(ofDocument: body) ?? [:]
    }

    var accessToken: String? { status == 200 ? members["access_token"]?.string : nil }
    var refreshToken: String? { members["refresh_token"]?.string }

    /// Why the provider refused. Only standard names and numbers are passed on, as other text might repeat the request.
    var refusal: String? {
        guard status == 400 || status == 401 else { return nil }
        let name = TokenAnswer.standardErrors.first { $0 == members["error"]?.string } ?? "HTTP status \(status)"
        let codes = errorCodes.map(String.init).joined(separator: ", ")
        return codes.isEmpty ? name : "\(name) (error_codes: \(codes))"
    }

    /// Entra ID requires an `Origin` header of a single-page application, and refuses it for other types of client.
    /// Nil if the answer is neither of these errors.
    var wantsOrigin: Bool? {
        if errorCodes.contains(9_002_327) { return true }
        return errorCodes.contains(9_002_326) ? false : nil
    }

    /// The numbers of Entra ID's AADSTS errors.
    private var errorCodes: [Int64] { members["error_codes"]?.array?.prefix(8).compactMap(\.integer) ?? [] }
}
