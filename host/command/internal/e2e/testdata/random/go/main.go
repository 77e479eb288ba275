// This handler sets packages up as applications do, and reports their ids for each message.
package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"

	"github.com/getsentry/sentry-go"
	"github.com/google/uuid"
	"github.com/oklog/ulid/v2"
	"github.com/redis/go-redis/v9"
	"github.com/rs/xid"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.opentelemetry.io/otel/sdk/trace"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guesthttp"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

var (
	_      = redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"})
	tracer = trace.NewTracerProvider().Tracer("ids")
	prefix string
)

func init() {
	fmt.Println("the module starts")
	uuid.EnableRandPool()
	prefix = uuid.NewString()
	if err := sentry.Init(sentry.ClientOptions{}); err != nil {
		panic(err)
	}
}

var makers = map[string]func() any{
	"v1":       func() any { return uuid.Must(uuid.NewUUID()) },
	"v4":       func() any { return uuid.New() },
	"v7":       func() any { return uuid.Must(uuid.NewV7()) },
	"(prefix)": func() any { return prefix },
	"ulid":     func() any { return ulid.Make().Entropy() },
	"xid":      func() any { return xid.New() },
	"bson":     func() any { return bson.NewObjectID() },
	"sentry":   func() any { return sentry.NewPropagationContext().TraceID },
	"(sentry)": func() any { return sentry.CurrentHub().GetTraceparent()[:32] },
	"opentelemetry": func() any {
		_, span := tracer.Start(context.Background(), "work")
		return span.SpanContext().TraceID()
	},
}

func handle(*guesthand.Message) error {
	each, err := strconv.Atoi(os.Getenv("EACH"))
	if err != nil {
		return err
	}
	var lines strings.Builder
	for name, make := range makers {
		for range each {
			fmt.Fprintln(&lines, name, make())
		}
	}
	response, err := http.Post(os.Getenv("COLLECTOR"), "text/plain", strings.NewReader(lines.String()))
	if err != nil {
		return err
	}
	return response.Body.Close()
}
