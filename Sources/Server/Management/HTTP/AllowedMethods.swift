import Hummingbird

/// What a path says to methods that it does not take, as RabbitMQ: 405, with those that it does. `OPTIONS` asks for
/// them.
enum AllowedMethods {
    /// To be called when all routes are there.
    static func addRoutes(to router: Router<ManagementContext>) {
        let known: [HTTPRequest.Method] = [.get, .put, .post, .delete, .patch]
        for routes in Dictionary(grouping: router.routes, by: \.path.description).values {
            let path = routes[0].path
            let taken = routes.map(\.method)
            let names = taken.map(\.rawValue) + (taken.contains(.get) ? ["HEAD"] : []) + ["OPTIONS"]
            let headers: HTTPFields = [.allow: names.sorted().joined(separator: ", ")]
            router.on(path, method: .options) { _, _ in Response(status: .ok, headers: headers) }
            for method in known where !taken.contains(method) {
                router.on(path, method: method) { _, _ -> Response in
                    throw HTTPError(.methodNotAllowed, headers: headers)
                }
            }
        }
    }
}
