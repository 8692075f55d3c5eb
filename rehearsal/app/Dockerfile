# The rehearsal overrides the base images, because it cannot reach a public registry.
ARG GO_IMAGE=golang:1.25-alpine
ARG RUNTIME_IMAGE=alpine:3.22

FROM --platform=$BUILDPLATFORM ${GO_IMAGE} AS build
WORKDIR /src
ARG TARGETARCH
# The binaries contain no commit hash or build path, so an unchanged service keeps its digest.
ENV GOARCH=$TARGETARCH CGO_ENABLED=0 GOCACHE=/cache GOFLAGS="-trimpath -buildvcs=false"
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN --mount=type=cache,target=/cache go build -ldflags=-s -o /out/ ./api ./worker
ARG NEXT_PUBLIC_API_URL
RUN --mount=type=cache,target=/cache go build -ldflags="-s -X main.api=$NEXT_PUBLIC_API_URL" -o /out/ ./admin

# Use numeric UIDs, because the kubelet cannot verify that a named user is not root.
FROM ${RUNTIME_IMAGE} AS api
COPY --from=build /out/api /api
USER 1000:1000
ENTRYPOINT ["/api"]

FROM ${RUNTIME_IMAGE} AS worker
COPY --from=build /out/worker /worker
USER 1000:1000
ENTRYPOINT ["/worker"]

FROM ${RUNTIME_IMAGE} AS admin
COPY --from=build /out/admin /admin
USER 1001:1001
ENTRYPOINT ["/admin"]
