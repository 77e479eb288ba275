package lambda

import (
	"context"
	"reflect"
	"unsafe"
)

// directCall calls a handler without reflect's Call, which allocates, and so writes many pages.
type directCall func(context.Context, sqsEvent) (response any, err error)

// newDirectCall returns nil unless the handler has one of the usual signatures.
func (f *function) newDirectCall() directCall {
	t := f.value.Type()
	if f.event == nil || !alike(f.event, reflect.TypeFor[sqsEvent]()) ||
		t.NumOut() == 0 || t.Out(t.NumOut()-1) != reflect.TypeFor[error]() {
		return nil
	}
	switch out := t.Out(0); {
	case t.NumOut() == 1 && f.takesContext:
		call := cast[func(context.Context, sqsEvent) error](f.value)
		return func(ctx context.Context, e sqsEvent) (any, error) { return nil, call(ctx, e) }
	case t.NumOut() == 1:
		call := cast[func(sqsEvent) error](f.value)
		return func(_ context.Context, e sqsEvent) (any, error) { return nil, call(e) }
	case f.takesContext && out == reflect.TypeFor[any]():
		return cast[directCall](f.value)
	case f.takesContext && alike(out, reflect.TypeFor[sqsResponse]()):
		call := cast[func(context.Context, sqsEvent) (sqsResponse, error)](f.value)
		return func(ctx context.Context, e sqsEvent) (any, error) {
			response, err := call(ctx, e)
			if response.Failures == nil {
				return nil, err
			}
			return response, err
		}
	}
	return nil
}

// sqsResponse has the fields of SQSEventResponse in AWS's package events.
type sqsResponse struct {
	Failures []struct {
		ID string `json:"itemIdentifier"`
	} `json:"batchItemFailures"`
}

// cast returns a function as the type F, whose parameters and results must be laid out as its own.
func cast[F any](function reflect.Value) (f F) {
	reflect.NewAt(function.Type(), unsafe.Pointer(&f)).Elem().Set(function)
	return f
}
