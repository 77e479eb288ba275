# The host alone in an image: a static binary, certificates and licences, run by an
# ordinary user. Build it from the repository's root:
#
#   docker build -f .packaging/Dockerfile -t guesthand .
#
# and run it with a read-only root; only /data is written to:
#
#   docker run --read-only --cap-drop=ALL --security-opt=no-new-privileges --stop-timeout=90 \
#     -v guesthand-data:/data -p 127.0.0.1:7070:7070 -e GUESTHAND_TOKEN -e STORE_KEY guesthand
#
# The image has docker.toml as its configuration, which accepts `guesthand deploy`. For your own, add
# -v $PWD/config.toml:/etc/guesthand/config.toml:ro. See docs/operating/containers.md.

FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=""
RUN CGO_ENABLED=0 go build -trimpath -ldflags "-s -w -X main.version=${VERSION}" -o /out/guesthand ./cmd/guesthand \
 && mkdir /out/data /out/licences \
 && install -m 644 .packaging/docker.toml /out/config.toml \
 && .make/licences >/out/licences/LICENSES.go-modules \
 && find LICENSE abi/guest -name "LICENSE*" -not -path "*/node_modules/*" -exec cp --parents -t /out/licences {} +

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/guesthand /guesthand
COPY --from=build /out/config.toml /etc/guesthand/config.toml
COPY --from=build /out/licences /licences
# A new volume takes the owner of what it covers.
COPY --from=build --chown=65532:65532 /out/data /data
USER 65532:65532
ENV GUESTHAND_CONFIG=/etc/guesthand/config.toml
VOLUME /data
EXPOSE 7070
ENTRYPOINT ["/guesthand"]
CMD ["run"]
