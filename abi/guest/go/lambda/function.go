package lambda

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// function is the author's handler.
type function struct {
	value        reflect.Value
	takesContext bool
	event        reflect.Type // nil if it takes none
	base         context.Context
	identify     Identify
	direct       directCall // nil for an unusual signature
	spare        *event     // made at the start, so that a fresh instance finds it in its image
}

func newFunction(handler any) (*function, error) {
	if h, ok := handler.(Handler); ok {
		handler = func(ctx context.Context, event json.RawMessage) (any, error) {
			response, err := h.Invoke(ctx, event)
			if len(response) == 0 {
				return nil, err
			}
			return json.RawMessage(response), err
		}
	}
	f := &function{value: reflect.ValueOf(handler), base: context.Background()}
	if f.value.Kind() != reflect.Func {
		return nil, fmt.Errorf("the handler is a %T, not a function", handler)
	}
	t := f.value.Type()
	in, out := t.NumIn(), t.NumOut()
	f.takesContext = in > 0 && t.In(0) == reflect.TypeFor[context.Context]()
	if in > 2 || in == 2 && !f.takesContext || out > 2 || out > 0 && !t.Out(out-1).Implements(reflect.TypeFor[error]()) {
		return nil, fmt.Errorf("the handler is a %s; write func(context.Context, Event) (Response, error)", t)
	}
	if in == 2 || in == 1 && !f.takesContext {
		f.event = t.In(in - 1)
	}
	f.direct = f.newDirectCall()
	return f, nil
}

// rehearse fills the caches of reflect and encoding/json, which each fresh instance would otherwise fill again.
func (f *function) rehearse() {
	f.spare = newEvent(f.event)
	f.spare.texts.free = make([]byte, textRoom)
	t := f.value.Type()
	zeros := make([]reflect.Value, t.NumOut())
	for i := range zeros {
		zeros[i] = reflect.Zero(t.Out(i))
	}
	double := *f
	double.value = reflect.MakeFunc(t, func([]reflect.Value) []reflect.Value { return zeros })
	var event reflect.Value
	if f.event != nil {
		event = reflect.Zero(f.event)
	}
	response, _ := double.call(f.base, event)
	// Errors do not matter here. Marshal of an empty list prepares for its type, and runs none of the author's code.
	if response != nil {
		_, _ = json.Marshal(reflect.Zero(reflect.SliceOf(t.Out(0))).Interface())
	}
	_ = json.Unmarshal([]byte("{}"), new(report))
	_, _ = json.Marshal(sqsEvent{})
	_, _ = json.Marshal(sqsResponse{})
}

func (f *function) handle(m *guesthand.Message) error {
	e := f.spare
	f.spare = nil
	if e == nil {
		e = newEvent(f.event)
	}
	e.ctx.f = f
	defer e.ctx.end()
	response, err := f.run(e, m)
	if err != nil || response == nil || reflect.ValueOf(response).IsZero() {
		return err
	}
	return respond(m, response)
}

// run fills an event with a message, and passes it to the handler.
func (f *function) run(e *event, m *guesthand.Message) (response any, err error) {
	if f.event == nil {
		return f.call(&e.ctx, reflect.Value{})
	}
	if err := e.fill(m); err != nil {
		return nil, guesthand.Permanent(err)
	}
	if f.direct != nil {
		return f.direct(&e.ctx, e.sqs)
	}
	argument, err := f.convert(e, m)
	if err != nil {
		return nil, guesthand.Permanent(err)
	}
	return f.call(&e.ctx, argument)
}

// convert returns an event as the handler's type.
func (f *function) convert(e *event, m *guesthand.Message) (reflect.Value, error) {
	if e.value.Type() == f.event {
		return e.value, nil
	}
	if input := scheduled(m, e.sqs); input != nil {
		text, err := json.Marshal(input)
		if err != nil {
			return reflect.Value{}, err
		}
		return f.decode(text)
	}
	text, err := json.Marshal(e.value.Interface())
	if err != nil {
		return reflect.Value{}, err
	}
	own, err := f.decode(text)
	if err == nil && own.Type().Size() > 0 && reflect.Indirect(own).IsZero() {
		err = fmt.Errorf("the handler's %s has no field for the Records of an SQS event", f.event)
	}
	return own, err
}

func (f *function) decode(text []byte) (reflect.Value, error) {
	if f.event == nil {
		return reflect.Value{}, nil
	}
	v := reflect.New(f.event)
	if err := json.Unmarshal(text, v.Interface()); err != nil {
		return reflect.Value{}, fmt.Errorf("decode the event: %w", err)
	}
	return v.Elem(), nil
}

func (f *function) call(ctx context.Context, event reflect.Value) (response any, err error) {
	in := make([]reflect.Value, 0, 2)
	if f.takesContext {
		in = append(in, reflect.ValueOf(&ctx).Elem()) // with the exact type, Call compares no methods
	}
	if f.event != nil {
		in = append(in, event)
	}
	out := f.value.Call(in)
	if len(out) == 2 {
		response = out[0].Interface()
	}
	if len(out) > 0 {
		err, _ = out[len(out)-1].Interface().(error)
	}
	return response, err
}

// encode returns a response as JSON. As in AWS's runtime, a reader without fields for JSON stands for its content.
func encode(response any) ([]byte, error) {
	text, err := json.Marshal(response)
	if r, ok := response.(io.Reader); ok && (err != nil || string(text) == "{}") {
		return io.ReadAll(r)
	}
	return text, err
}

type report struct{ BatchItemFailures []json.RawMessage }

// respond makes the response the result, unless it reports a failure. Any entry is one: Lambda retries the whole
// batch if an entry names none of its messages.
func respond(m *guesthand.Message, response any) error {
	text, err := encode(response)
	if err != nil {
		return fmt.Errorf("encode the response: %w", err)
	}
	var r report
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) &&
		(json.Unmarshal(text, &r) != nil || len(r.BatchItemFailures) > 0) {
		return errors.New("the handler reports the message in batchItemFailures")
	}
	if _, err := m.Write(text); err != nil {
		return guesthand.Permanent(fmt.Errorf("the handler has done its work, but its result cannot be used: %w", err))
	}
	return nil
}
