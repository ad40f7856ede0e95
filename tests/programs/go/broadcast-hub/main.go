// An efficient broadcast node. All values travel through the first node, in batches that are repeated until acknowledged.
//
// With 25 nodes and a latency of 100 ms, it meets the goals of challenges 3d and 3e.
package main

import (
	"sync"
	"time"

	"programs/messaging"
)

var (
	node    = messaging.NewNode()
	mutex   sync.Mutex
	seen    = map[int]bool{}
	values  = []int{}
	batches = map[string][]int{} // by neighbor
)

func neighbors() []string {
	if node.ID == node.All[0] {
		return node.Peers
	}
	return node.All[:1]
}

func learn(request messaging.Message, received ...int) {
	mutex.Lock()
	defer mutex.Unlock()
	for _, value := range received {
		if seen[value] {
			continue
		}
		seen[value] = true
		values = append(values, value)
		for _, neighbor := range neighbors() {
			if neighbor != request.Src {
				batches[neighbor] = append(batches[neighbor], value)
			}
		}
	}
	node.Reply(request, nil)
}

func sendBatchesForever() {
	for range time.Tick(80 * time.Millisecond) {
		mutex.Lock()
		for neighbor, batch := range batches {
			go node.CallUntilAnswered(neighbor, messaging.Body{"type": "gossip", "messages": batch}, nil)
			delete(batches, neighbor)
		}
		mutex.Unlock()
	}
}

func main() {
	node.Handle("topology", func(request messaging.Message) { node.Reply(request, nil) })
	node.Handle("broadcast", func(request messaging.Message) {
		var body struct{ Message int }
		request.Decode(&body)
		learn(request, body.Message)
	})
	node.Handle("gossip", func(request messaging.Message) {
		var body struct{ Messages []int }
		request.Decode(&body)
		learn(request, body.Messages...)
	})
	node.Handle("read", func(request messaging.Message) {
		mutex.Lock()
		defer mutex.Unlock()
		node.Reply(request, messaging.Body{"messages": values})
	})
	go sendBatchesForever()
	node.Run()
}
