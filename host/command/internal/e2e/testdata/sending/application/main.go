// A program in a project of its own that sends.
package main

import (
	"context"
	"fmt"
	"log"

	"shop/guesthand/client"
)

func main() {
	ctx := context.Background()
	jobs, err := client.New(client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	sent, err := jobs.Send(ctx, "q", client.Message{Job: "echo", Payload: "Hello, Ada"})
	if err != nil {
		log.Fatal(err)
	}
	result, err := jobs.Wait(ctx, sent, nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", result)
}
