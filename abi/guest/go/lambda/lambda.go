// Package lambda runs a handler that was written for AWS Lambda and SQS. Import it in place of
// github.com/aws/aws-lambda-go/lambda, and run `guesthand build main.go`.
//
// The event has one record, on every broker. An error, a panic or an entry in batchItemFailures is a retry. The handler
// may also mark its error, for example with [guesthand.Permanent].
package lambda

import (
	"context"
	"fmt"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Handler gets the event and returns the response, both as JSON.
type Handler interface {
	Invoke(ctx context.Context, payload []byte) ([]byte, error)
}

// Start serves messages, and never returns. handler is a [Handler] or a function. The function may take a context and
// an event, and may return a response and an error.
func Start(handler any) { StartWithOptions(handler) }

// StartHandler is Start for a [Handler].
func StartHandler(handler Handler) { StartWithOptions(handler) }

// StartWithContext is Start with the option [WithContext].
func StartWithContext(ctx context.Context, handler any) { StartWithOptions(handler, WithContext(ctx)) }

// StartHandlerFunc is StartWithOptions for a function whose type the compiler checks.
func StartHandlerFunc[In, Out any](handler func(context.Context, In) (Out, error), options ...Option) {
	StartWithOptions(handler, options...)
}

// StartWithOptions is Start with options.
func StartWithOptions(handler any, options ...Option) {
	f, err := newFunction(handler)
	if err != nil {
		panic(fmt.Errorf("lambda.Start: %w", err))
	}
	if started == nil {
		panic("lambda.Start: this program runs only in a host; build it with guesthand build")
	}
	for _, apply := range options {
		apply(f)
	}
	started <- f
	select {} // what main has deferred must not run
}

// Option is a setting for [StartWithOptions].
type Option func(*function)

// WithContext sets the context from which that of each message derives.
func WithContext(ctx context.Context) Option { return func(f *function) { f.base = ctx } }

// WithContextValue adds a value to the context of each message.
func WithContextValue(key, value any) Option {
	return func(f *function) { f.base = context.WithValue(f.base, key, value) }
}

// WithEnableSIGTERM adds functions that run when the instance stops. That needs instances = "worker".
func WithEnableSIGTERM(callbacks ...func()) Option {
	return func(*function) {
		if instances, _ := guesthand.Attribute("worker"); instances == "" && len(callbacks) > 0 {
			guesthand.Logf(guesthand.LevelWarn, `the functions of WithEnableSIGTERM run only with instances = "worker"`)
		}
		guesthand.OnStop(func() {
			for _, callback := range callbacks {
				callback()
			}
		})
	}
}

// NewHandler returns a [Handler] for anything that [Start] accepts, so that middleware can wrap it.
func NewHandler(handler any) Handler {
	f, err := newFunction(handler)
	if err != nil {
		panic(fmt.Errorf("lambda.NewHandler: %w", err))
	}
	return f
}

// Invoke implements [Handler].
func (f *function) Invoke(ctx context.Context, payload []byte) ([]byte, error) {
	event, err := f.decode(payload)
	if err != nil {
		return nil, err
	}
	response, err := f.call(ctx, event)
	if err != nil {
		return nil, err
	}
	return encode(response)
}

// Identify returns a context with the request's id and the function's ARN, as AWS's package lambdacontext stores them.
type Identify func(ctx context.Context, requestID, functionARN string) context.Context

var (
	started chan *function // from main to Prepare
	serving *function
)

// Prepare runs main until it calls [Start]. `guesthand build` adds a call to the program, so that main runs once,
// at the module's start. Otherwise main runs with an instance's first message. identify may be nil.
func Prepare(main func(), identify Identify) {
	started = make(chan *function)
	go func() {
		main()
		panic("main has returned without a call of lambda.Start")
	}()
	serving = <-started
	serving.identify = identify
	serving.rehearse()
}

// Handle passes a message to the handler that [Prepare] has got. A test can give it to guesthandtest.Run.
func Handle(m *guesthand.Message) error { return serving.handle(m) }
