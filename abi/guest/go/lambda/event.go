package lambda

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// These types have the fields of SQSEvent, SQSMessage and SQSMessageAttribute in AWS's package events.
type (
	sqsEvent struct {
		Records []sqsMessage `json:"Records"`
	}
	sqsMessage struct {
		ID            string                  `json:"messageId"`
		Receipt       string                  `json:"receiptHandle"`
		Body          string                  `json:"body"`
		BodySum       string                  `json:"md5OfBody"`
		AttributesSum string                  `json:"md5OfMessageAttributes"`
		System        map[string]string       `json:"attributes"`
		Attributes    map[string]sqsAttribute `json:"messageAttributes"`
		SourceARN     string                  `json:"eventSourceARN"`
		Source        string                  `json:"eventSource"`
		Region        string                  `json:"awsRegion"`
	}
	sqsAttribute struct {
		Text     *string  `json:"stringValue,omitempty"`
		Bytes    []byte   `json:"binaryValue,omitempty"`
		Texts    []string `json:"stringListValues"`
		Binaries [][]byte `json:"binaryListValues"`
		Type     string   `json:"dataType"`
	}
)

// event is an SQS event with one record. It is one block of memory, so that a run writes few pages.
type event struct {
	value   reflect.Value // of sqs
	sqs     sqsEvent
	records [1]sqsMessage
	ctx     invocation
	texts   texts
}

// newEvent returns an event without a message. If the handler's type is laid out as ours, the value has that type. That
// saves the way through JSON, which costs many times as much as an empty run.
func newEvent(wanted reflect.Type) *event {
	region := region()
	e := &event{records: [1]sqsMessage{{
		Source: "aws:sqs", Region: region, SourceARN: "arn:aws:sqs:" + region + ":" + account + ":",
		System: map[string]string{"SenderId": account}, Attributes: map[string]sqsAttribute{},
	}}}
	e.sqs.Records = e.records[:]
	pointer := reflect.ValueOf(&e.sqs)
	if wanted != nil && alike(wanted, pointer.Type().Elem()) {
		pointer = reflect.NewAt(wanted, pointer.UnsafePointer())
	}
	e.value = pointer.Elem()
	return e
}

// alike reports whether two types are the same in memory and in JSON.
func alike(a, b reflect.Type) bool {
	if a.Kind() != b.Kind() || reflect.PointerTo(a).NumMethod() > 0 {
		return false
	}
	switch a.Kind() {
	case reflect.Struct:
		same := a.NumField() == b.NumField()
		for i := 0; same && i < a.NumField(); i++ {
			same = a.Field(i).Tag == b.Field(i).Tag && alike(a.Field(i).Type, b.Field(i).Type)
		}
		return same
	case reflect.Map:
		return a.Key() == b.Key() && alike(a.Elem(), b.Elem())
	case reflect.Slice:
		return alike(a.Elem(), b.Elem())
	}
	return a == b
}

func (e *event) fill(m *guesthand.Message) error {
	r, t := &e.records[0], &e.texts
	r.Body = t.payload(m)
	if !utf8.ValidString(r.Body) {
		return errors.New("the payload is not UTF-8, as the body of an SQS message must be")
	}
	r.BodySum = t.sum(r.Body)
	r.ID = t.attribute("", "id")
	r.Receipt = r.ID
	if arn := t.attribute("", "queue.arn"); strings.Count(arn, ":") == 5 {
		r.SourceARN, r.Region = arn, strings.Split(arn, ":")[3]
	} else {
		r.SourceARN = t.attribute(r.SourceARN, "queue")
	}
	sent := t.attribute("", "enqueued_at")
	r.System["ApproximateReceiveCount"] = t.attribute("", "attempt")
	r.System["SentTimestamp"] = sent
	r.System["ApproximateFirstReceiveTimestamp"] = sent
	for name := range strings.Lines(t.attribute("", "headers")) {
		if !hostsOwn(name) {
			return e.addHeaders(m, slices.DeleteFunc(m.Headers(), hostsOwn))
		}
	}
	return nil
}

func hostsOwn(header string) bool {
	const prefix = "Guesthand-"
	start := header[:min(len(header), len(prefix))]
	return start == prefix || strings.EqualFold(start, prefix)
}

// addHeaders makes attributes of headers. The names are sorted, as SQS's checksum needs them.
func (e *event) addHeaders(m *guesthand.Message, names []string) error {
	const group, more = "Sqs-Message-Group-Id", "Sqs-Details"
	r := &e.records[0]
	details := struct{ Types, Arrays, System map[string]string }{System: r.System}
	if slices.Contains(names, more) {
		if err := json.Unmarshal([]byte(m.Header(more)), &details); err != nil {
			return fmt.Errorf("header %s: %w", more, err)
		}
	}
	var summed []byte
	for _, name := range names {
		text := cmp.Or(details.Arrays[name], m.Header(name))
		if name == group {
			r.System["MessageGroupId"] = text
		}
		if name == group || name == more {
			continue
		}
		a := sqsAttribute{Type: cmp.Or(details.Types[name], "String"), Texts: []string{}, Binaries: [][]byte{}}
		summed = sized(sized(summed, name), a.Type)
		if strings.HasPrefix(a.Type, "Binary") {
			var err error
			if a.Bytes, err = base64.StdEncoding.DecodeString(text); err != nil {
				return fmt.Errorf("header %s: %w", name, err)
			}
			summed = sized(append(summed, 2), string(a.Bytes))
		} else {
			a.Text = &text
			summed = sized(append(summed, 1), text)
		}
		r.Attributes[name] = a
	}
	if summed != nil {
		r.AttributesSum = e.texts.sum(string(summed))
	}
	return nil
}

func sized(b []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(s))), s...)
}
