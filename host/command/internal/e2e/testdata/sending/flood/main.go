// flood MODE COUNT SIZE sends COUNT numbered messages in batches of SIZE. It prints the seconds that this took, and its
// peak memory in KiB. MODE is client, hand (plain HTTP calls), client-keyless or hand-keyless.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi/guest/go/client"
)

type payload struct {
	N    int    `json:"n"`
	Text string `json:"text"`
}

var (
	mode = os.Args[1]
	text = strings.Repeat("x", 200)
	jobs = must(client.New(client.Options{RetryFor: 2 * time.Minute, NoAutoKeys: mode != "client"}))
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func withClient(first, size int) {
	messages := make([]client.Message, size)
	for i := range messages {
		messages[i] = client.Message{Job: "job", Payload: payload{first + i, text}}
	}
	must(jobs.SendMany(context.Background(), "q", messages))
}

func byHand(first, size int) {
	type message struct {
		Job     string `json:"job"`
		Key     string `json:"key,omitempty"`
		Payload []byte `json:"payload_base64"`
	}
	messages := make([]message, size)
	for i := range messages {
		messages[i] = message{Job: "job", Payload: must(json.Marshal(payload{first + i, text}))}
		if mode == "hand" {
			messages[i].Key = rand.Text()
		}
	}
	body := must(json.Marshal(map[string]any{"messages": messages}))
	res := must(http.Post(os.Getenv("GUESTHAND_URL")+"/v1/queues/q/messages", "application/json", bytes.NewReader(body)))
	defer res.Body.Close()
	var answer struct{ Messages []struct{ Error any } }
	if err := json.NewDecoder(res.Body).Decode(&answer); err != nil || len(answer.Messages) != size {
		log.Fatal(res.Status, err)
	}
	for _, sent := range answer.Messages {
		if sent.Error != nil {
			log.Fatal(sent.Error)
		}
	}
}

func main() {
	count, size := must(strconv.Atoi(os.Args[2])), must(strconv.Atoi(os.Args[3]))
	send := byHand
	if strings.HasPrefix(mode, "client") {
		send = withClient
	}
	began := time.Now()
	for first := 0; first < count; first += size {
		send(first, size)
	}
	peak := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(must(os.ReadFile("/proc/self/status")))[1]
	fmt.Printf("%f %s\n", time.Since(began).Seconds(), peak)
}
