package sqsdriver

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
)

// slowWriter is a connection on a busy machine: after a write, its goroutine does not run for a while.
type slowWriter struct{ net.Conn }

func (c slowWriter) Write(b []byte) (int, error) {
	defer time.Sleep(50 * time.Millisecond)
	return c.Conn.Write(b)
}

// An answer may begin before the goroutine that wrote the request has finished.
func TestAnswerBeforeTheWriterHasFinished(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		w.(http.Flusher).Flush()
		time.Sleep(200 * time.Millisecond) // a large message is on its way
		io.WriteString(w, `{"Messages":[{"MessageId":"m"}]}`)
	}))
	defer s.Close()
	slow := awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
		t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, network, address)
			return slowWriter{c}, err
		}
	})
	c := newClient(aws.Config{Region: "us-east-1", HTTPClient: slow}, Options{Endpoint: s.URL})
	out, err := c.ReceiveMessage(t.Context(), &sqs.ReceiveMessageInput{QueueUrl: &s.URL})
	if err != nil || len(out.Messages) != 1 {
		t.Fatalf("%+v, %v", out, err)
	}
}
