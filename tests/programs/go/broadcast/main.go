// A broadcast node. It sends each value from a client to all peers, and repeats it until the peer acknowledges it.
//
// Bug "no-retries": each value is sent only once.
package main

import (
	"math/rand"
	"sync"
	"time"

	"programs/messaging"
)

type set map[int]bool

func (s set) values() []int {
	values := []int{}
	for value := range s {
		values = append(values, value)
	}
	return values
}

var (
	node           = messaging.NewNode()
	mutex          sync.Mutex
	seen           = set{}
	unacknowledged = map[string]set{} // by peer
)

func broadcast(request messaging.Message) {
	var body struct{ Message int }
	request.Decode(&body)
	mutex.Lock()
	defer mutex.Unlock()
	seen[body.Message] = true
	for _, peer := range node.Peers {
		if unacknowledged[peer] == nil {
			unacknowledged[peer] = set{}
		}
		unacknowledged[peer][body.Message] = true
		node.Send(peer, messaging.Body{"type": "gossip", "messages": []int{body.Message}})
	}
	node.Reply(request, nil)
}

func gossip(message messaging.Message) {
	var body struct{ Messages []int }
	message.Decode(&body)
	mutex.Lock()
	defer mutex.Unlock()
	for _, value := range body.Messages {
		seen[value] = true
	}
	node.Send(message.Src, messaging.Body{"type": "ack", "messages": body.Messages})
}

func ack(message messaging.Message) {
	var body struct{ Messages []int }
	message.Decode(&body)
	mutex.Lock()
	defer mutex.Unlock()
	for _, value := range body.Messages {
		delete(unacknowledged[message.Src], value)
	}
}

func read(request messaging.Message) {
	mutex.Lock()
	defer mutex.Unlock()
	node.Reply(request, messaging.Body{"messages": seen.values()})
}

func retryForever() {
	random := rand.New(rand.NewSource(time.Now().UnixNano()))
	for range time.Tick(time.Duration(300+random.Intn(200)) * time.Millisecond) {
		mutex.Lock()
		for peer, values := range unacknowledged {
			if len(values) > 0 {
				node.Send(peer, messaging.Body{"type": "gossip", "messages": values.values()})
			}
		}
		mutex.Unlock()
	}
}

func main() {
	node.Handle("topology", func(request messaging.Message) { node.Reply(request, nil) })
	node.Handle("broadcast", broadcast)
	node.Handle("gossip", gossip)
	node.Handle("ack", ack)
	node.Handle("read", read)
	if messaging.Bug("no-retries") == "" {
		go retryForever()
	}
	node.Run()
}
