# The rehearsal names other base images, because it cannot reach a public registry.
ARG GO_IMAGE=golang:1.25-alpine
ARG RUNTIME_IMAGE=alpine:3.22

FROM --platform=$BUILDPLATFORM ${GO_IMAGE} AS build
WORKDIR /src
ARG TARGETARCH
# No commit and no path is compiled in, so a service without a change keeps its digest.
ENV GOARCH=$TARGETARCH CGO_ENABLED=0 GOCACHE=/cache GOFLAGS="-trimpath -buildvcs=false"
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN --mount=type=cache,target=/cache go build -ldflags=-s -o /out/ ./api ./worker
ARG NEXT_PUBLIC_API_URL
RUN --mount=type=cache,target=/cache go build -ldflags="-s -X main.api=$NEXT_PUBLIC_API_URL" -o /out/ ./admin

# Users are numbers, because kubelet cannot tell that a named user is not root.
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
