package lambda

import (
	"encoding/json"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// scheduled returns what EventBridge passes for a schedule's message: the schedule's object, or without a payload its own
// event. It returns nil for other messages. A function for SQS that is on a schedule still finds its Records.
func scheduled(m *guesthand.Message, ofSQS sqsEvent) map[string]any {
	name, payload := m.Header("Schedule-Name"), ofSQS.Records[0].Body
	if name == "" {
		return nil
	}
	if payload == "" {
		return map[string]any{
			"version": "0", "id": m.ID(), "detail-type": "Scheduled Event", "source": "aws.events", "account": account,
			"time": m.Header("Schedule-Time"), "region": region(), "detail": struct{}{}, "Records": ofSQS.Records,
			"resources": []string{"arn:aws:events:" + region() + ":" + account + ":rule/" + name},
		}
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal([]byte(payload), &fields) != nil || fields == nil { // it is a text for a function that reads Records
		return nil
	}
	input := map[string]any{"Records": ofSQS.Records}
	for key, value := range fields {
		input[key] = value
	}
	if string(fields["Records"]) == "null" {
		delete(input, "Records")
	}
	return input
}
