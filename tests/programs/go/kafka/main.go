// Append-only logs on several nodes. Each entry is a key in the service lin-kv, which a sender claims by compare-and-set.
// Entries never change, so nodes cache them.
//
// Bug "write-without-cas": a sender looks for the first free offset and writes to it, so two senders can take the same one.
package main

import (
	"fmt"
	"sync"
	"sync/atomic"

	"programs/messaging"
)

const store = "lin-kv"

type entry struct {
	ID      string // lets a sender recognize its own entry after a lost response
	Message any
}

var (
	node      = messaging.NewNode()
	skipsCas  = messaging.Bug("write-without-cas") != ""
	sends     atomic.Int64
	mutex     sync.Mutex
	logsByKey = map[string][]entry{} // a prefix of each log
)

func entryKey(key string, offset int) string {
	return fmt.Sprintf("log/%s/%d", key, offset)
}

func cached(key string) []entry {
	mutex.Lock()
	defer mutex.Unlock()
	return logsByKey[key]
}

func remember(key string, offset int, e entry) {
	mutex.Lock()
	defer mutex.Unlock()
	if offset == len(logsByKey[key]) {
		logsByKey[key] = append(logsByKey[key], e)
	}
}

func fetch(key string, offset int) (entry, bool) {
	var response struct{ Value entry }
	err := node.CallUntilAnswered(store, messaging.Body{"type": "read", "key": entryKey(key, offset)}, &response)
	if err == nil {
		remember(key, offset, response.Value)
	}
	return response.Value, err == nil
}

func wholeLog(key string) []entry {
	for exists := true; exists; {
		_, exists = fetch(key, len(cached(key)))
	}
	return cached(key)
}

func appendEntry(key string, e entry) int {
	if skipsCas {
		offset := len(wholeLog(key))
		node.CallUntilAnswered(store, messaging.Body{"type": "write", "key": entryKey(key, offset), "value": e}, nil)
		return offset
	}
	for {
		offset := len(cached(key))
		claim := messaging.Body{"type": "cas", "key": entryKey(key, offset), "from": nil, "to": e, "create_if_not_exists": true}
		if node.CallUntilAnswered(store, claim, nil) == nil {
			remember(key, offset, e)
			return offset
		}
		if owner, _ := fetch(key, offset); owner.ID == e.ID {
			return offset
		}
	}
}

func send(request messaging.Message) {
	var body struct {
		Key string
		Msg any
	}
	request.Decode(&body)
	offset := appendEntry(body.Key, entry{fmt.Sprintf("%s-%d", node.ID, sends.Add(1)), body.Msg})
	node.Reply(request, messaging.Body{"offset": offset})
}

func poll(request messaging.Message) {
	var body struct{ Offsets map[string]int }
	request.Decode(&body)
	pairsByKey := map[string][][2]any{}
	for key, first := range body.Offsets {
		log := wholeLog(key)
		for offset := first; offset < len(log); offset++ {
			pairsByKey[key] = append(pairsByKey[key], [2]any{offset, log[offset].Message})
		}
	}
	node.Reply(request, messaging.Body{"msgs": pairsByKey})
}

func commitOffsets(request messaging.Message) {
	var body struct{ Offsets map[string]int }
	request.Decode(&body)
	for key, offset := range body.Offsets {
		node.RaiseTo(store, "committed/"+key, offset)
	}
	node.Reply(request, nil)
}

func listCommittedOffsets(request messaging.Message) {
	var body struct{ Keys []string }
	request.Decode(&body)
	offsets := map[string]int{}
	for _, key := range body.Keys {
		if offset, exists := node.ReadInt(store, "committed/"+key); exists {
			offsets[key] = offset
		}
	}
	node.Reply(request, messaging.Body{"offsets": offsets})
}

func main() {
	node.Handle("send", send)
	node.Handle("poll", poll)
	node.Handle("commit_offsets", commitOffsets)
	node.Handle("list_committed_offsets", listCommittedOffsets)
	node.Run()
}
