# Builds Warren, and an image that does not contain the toolchain:
#   docker build -t warren -f Cluster/packaging/Dockerfile .
#   docker run -p 5672:5672 -p 15672:15672 -e WARREN_DEFAULT_PASS=PASSWORD -v warren:/var/lib/warren warren
# To skip the build, unpack the archive of Cluster/package in the top directory, and add --build-arg FILES=ready.
ARG FILES=compiled
ARG BASE=debian:bookworm-slim

FROM swift:6.3.1-bookworm AS compiled
WORKDIR /source
# This includes .git, from which Cluster/package takes the commit for the version.
COPY . .
RUN Cluster/package /warren.tar.gz && tar -C / -xzf /warren.tar.gz

FROM scratch AS ready
# The wildcard lets builders that run every stage go on when the directory is absent.
COPY Cluster/packaging/warren.conf warre[n] /warren/

FROM ${FILES} AS build
# Podman fails to clean up after an empty stage when it builds without layers.
WORKDIR /warren

FROM ${BASE}
# The LDAP backend loads libldap at run time, and login backends verify their servers with the system's authorities.
RUN packages="ca-certificates libldap-2.5-0"; dpkg --status $packages >/dev/null 2>&1 \
    || { apt-get update && apt-get install -y --no-install-recommends $packages && rm -rf /var/lib/apt/lists/*; }
# As in RabbitMQ's image, the directories' mode lets the container run under any user.
RUN groupadd --system --gid 999 warren \
    && useradd --system --uid 999 --gid warren --home-dir /var/lib/warren --shell /usr/sbin/nologin warren \
    && install -d -o warren -g warren -m 1777 /var/lib/warren
# What a container that was set up for RabbitMQ expects. A new volume takes the owner of the directory that it covers.
RUN groupadd --system --non-unique --gid 999 rabbitmq \
    && useradd --system --non-unique --uid 999 --gid 999 --home-dir /var/lib/rabbitmq rabbitmq \
    && install -d -o warren -g warren -m 1777 /etc/rabbitmq /etc/rabbitmq/conf.d /var/log/rabbitmq \
        /var/lib/rabbitmq /var/lib/rabbitmq/mnesia /bitnami/rabbitmq /bitnami/rabbitmq/mnesia \
    && for tool in ctl -diagnostics -upgrade -queues -streams -plugins admin; do \
        ln -s warren /usr/local/bin/rabbitmq$tool; done
COPY Cluster/packaging/docker-entrypoint.sh Cluster/packaging/rabbitmq-server /usr/local/bin/
ENV WARREN_RABBITMQ_DIR=/etc/rabbitmq RABBITMQ_LOG_BASE=/var/log/rabbitmq RABBITMQCTL_TOKEN_DIR=/var/lib/warren
COPY --from=build /warren/warren /warren/warren-simulator* /usr/local/bin/
COPY --from=build /warren/LICENCES /usr/share/doc/warren/copyright
COPY --from=build /warren/docs /usr/share/doc/warren/docs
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
# The metrics without a login, without and with TLS, likewise.
EXPOSE 15692 15691
# A starting node reads its whole data directory before it responds. Docker defines only the exit statuses 0 and 1.
# The second command finds a management port other than the default in the configuration.
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m --retries=3 CMD warren check alive || rabbitmqctl ping || exit 1
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["warren", "server", "--config", "/etc/warren/warren.conf"]
