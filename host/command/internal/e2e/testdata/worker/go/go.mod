module github.com/guesthand/guesthand/host/command/internal/e2e/testdata/worker/go

go 1.27.0

replace github.com/guesthand/guesthand => ../../../../../../..

require (
	github.com/getsentry/sentry-go v0.50.1
	github.com/guesthand/guesthand v0.0.0-00010101000000-000000000000
	github.com/lib/pq v1.12.3
	github.com/redis/go-redis/v9 v9.24.1
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	go.uber.org/atomic v1.12.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)
