module github.com/guesthand/guesthand/host/command/internal/e2e/testdata/random/go

go 1.27.0

replace github.com/guesthand/guesthand => ../../../../../../..

require (
	github.com/getsentry/sentry-go v0.50.1
	github.com/google/uuid v1.6.0
	github.com/guesthand/guesthand v0.0.0-00010101000000-000000000000
	github.com/oklog/ulid/v2 v2.1.2
	github.com/redis/go-redis/v9 v9.24.1
	github.com/rs/xid v1.6.0
	go.mongodb.org/mongo-driver/v2 v2.11.0
	go.opentelemetry.io/otel/sdk v1.48.0
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/go-logr/logr v1.4.4 // indirect
	github.com/go-logr/stdr v1.2.2 // indirect
	go.opentelemetry.io/auto/sdk v1.2.2 // indirect
	go.opentelemetry.io/otel v1.48.0 // indirect
	go.opentelemetry.io/otel/log v1.48.0 // indirect
	go.opentelemetry.io/otel/metric v1.48.0 // indirect
	go.opentelemetry.io/otel/trace v1.48.0 // indirect
	go.uber.org/atomic v1.12.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)
