# Builds Warren, and an image that does not contain the toolchain:
#   docker build -t warren -f Cluster/packaging/Dockerfile .
#   docker run -p 5672:5672 -p 15672:15672 -v warren:/var/lib/warren warren
FROM swift:6.2-bookworm AS build
WORKDIR /source
# This includes .git, from which Cluster/package takes the commit for the version.
COPY . .
RUN Cluster/package /warren.tar.gz && tar -C / -xzf /warren.tar.gz

FROM debian:bookworm-slim
# The LDAP backend loads libldap at run time, and login backends verify their servers with the system's authorities.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates libldap-2.5-0 \
    && rm -rf /var/lib/apt/lists/*
RUN groupadd --system --gid 999 warren \
    && useradd --system --uid 999 --gid warren --home-dir /var/lib/warren --shell /usr/sbin/nologin warren \
    && install -d -o warren -g warren -m 0750 /var/lib/warren
COPY --from=build /warren/warren /warren/warren-simulator /usr/local/bin/
COPY --from=build /warren/LICENCES /usr/share/doc/warren/copyright
COPY Cluster/packaging/container.conf /etc/warren/warren.conf
USER 999:999
VOLUME /var/lib/warren
# AMQP, AMQPS, management HTTP and peer connections.
EXPOSE 5672 5671 15672 25672
# STOMP, STOMP over TLS, STOMP over WebSocket and AMQP over WebSocket, once the configuration turns them on.
EXPOSE 61613 61614 15674 15678
# MQTT, MQTT over TLS and MQTT over WebSocket, likewise.
EXPOSE 1883 8883 15675
# The stream protocol, without and with TLS, likewise.
EXPOSE 5552 5551
# A starting node reads its whole data directory before it responds. Docker defines only the exit statuses 0 and 1.
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m --retries=3 CMD warren check alive || exit 1
CMD ["warren", "server", "--config", "/etc/warren/warren.conf"]
