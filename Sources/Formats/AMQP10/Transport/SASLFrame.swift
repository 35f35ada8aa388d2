package import Primitives

/// The frames of the SASL layer (part 5 of the specification).
package enum SASLFrame: Hashable, Sendable {
    package enum Code: UInt8, Sendable {
        case ok, authenticationFailed, systemError, permanentSystemError, transientSystemError
    }

    case mechanisms([String])
    case initial(mechanism: String, response: Bytes?, hostname: String?)
    case challenge(Bytes)
    case response(Bytes)
    case outcome(Code)

    init(_ fields: inout FieldReader) throws(DecodingFailure) {
        switch fields.type {
        case .saslMechanisms: self = .mechanisms(try fields.symbols("sasl-server-mechanisms"))
        case .saslInit:
            self = .initial(
                mechanism: try fields.required(fields.text("mechanism"), "mechanism"),
                response: try fields.binary("initial-response"), hostname: try fields.text("hostname"))
        case .saslChallenge: self = .challenge(try fields.required(fields.binary("challenge"), "challenge"))
        case .saslResponse: self = .response(try fields.required(fields.binary("response"), "response"))
        case .saslOutcome: self = .outcome(try fields.required(fields.choice("code"), "code"))
        default: throw fields.unexpected(as: "a SASL frame")
        }
    }

    func write(to writer: inout ByteWriter) {
        switch self {
        case .mechanisms(let names): writer.writeComposite(.saslMechanisms) { $0.symbols(names) }
        case .initial(let mechanism, let response, let hostname):
            writer.writeComposite(.saslInit) {
                $0.symbol(mechanism)
                $0.binary(response)
                $0.string(hostname)
            }
        case .challenge(let bytes): writer.writeComposite(.saslChallenge) { $0.binary(bytes) }
        case .response(let bytes): writer.writeComposite(.saslResponse) { $0.binary(bytes) }
        case .outcome(let code): writer.writeComposite(.saslOutcome) { $0.value(.ubyte(code.rawValue)) }
        }
    }
}
