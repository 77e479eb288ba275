package peers_test

import (
	"crypto/md5"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
)

// sdkResult is what each job of testdata/sdks finds in its answer, and returns.
const sdkResult = "done"

// sdkAnswers are by path. SQS has none, because its answer depends on the request.
var sdkAnswers = map[string]string{
	"/v1/messages": `{"id":"msg_1","type":"message","role":"assistant","model":"small","content":[{"type":"text","text":"done"}],
		"stop_reason":"end_turn","stop_sequence":null,"usage":{"input_tokens":12,"output_tokens":1}}`,
	"/v1/chat/completions": `{"id":"chatcmpl-1","object":"chat.completion","created":1700000000,"model":"small",
		"choices":[{"index":0,"message":{"role":"assistant","content":"done"},"finish_reason":"stop"}],
		"usage":{"prompt_tokens":12,"completion_tokens":1,"total_tokens":13}}`,
	"/v1/customers": `{"id":"done","object":"customer","created":1700000000,"livemode":false,"balance":0,"metadata":{}}`,
}

// sdkService stands for the services that the SDKs call. It answers at once, and counts the calls.
type sdkService struct{ calls atomic.Int64 }

func (s *sdkService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	answer, known := sdkAnswers[r.URL.Path]
	kind := "application/json"
	if err == nil && r.Header.Get("X-Amz-Target") == "AmazonSQS.SendMessage" {
		var sent struct{ MessageBody string }
		err = json.Unmarshal(body, &sent)
		answer = fmt.Sprintf(`{"MessageId":%q,"MD5OfMessageBody":"%x"}`, sdkResult, md5.Sum([]byte(sent.MessageBody)))
		known, kind = true, "application/x-amz-json-1.0"
	}
	if err != nil || !known {
		http.Error(w, fmt.Sprintf("no answer for %s: %v", r.URL.Path, err), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Request-Id", fmt.Sprint("req_", s.calls.Add(1)))
	fmt.Fprint(w, answer)
}
