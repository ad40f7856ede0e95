import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A broadcast node. It sends each value from a client to all peers, and repeats it until the peer acknowledges it.
 *
 * <p>Bug "no-retries": each value is sent only once.
 */
class Main {
    private static final Pattern SCALAR = Pattern.compile("[\\w-]+");
    private static final Pattern FIELD = Pattern.compile("\"(\\w+)\"\\s*:\\s*(\\[[^\\]]*\\]|\"[^\"]*\"|-?\\d+)");

    private final Set<String> seen = new HashSet<>();
    private final Map<String, Set<String>> unacknowledgedByPeer = new HashMap<>();
    private String id;

    /** Returns the scalars in each field of a message, at any depth. The standard library has no JSON parser. */
    private static Map<String, List<String>> parse(String line) {
        Map<String, List<String>> fields = new HashMap<>();
        for (Matcher field = FIELD.matcher(line); field.find(); ) {
            List<String> scalars = new ArrayList<>();
            for (Matcher scalar = SCALAR.matcher(field.group(2)); scalar.find(); ) {
                scalars.add(scalar.group());
            }
            fields.put(field.group(1), scalars);
        }
        return fields;
    }

    private void send(String dest, String type, String fields) {
        System.out.println(
                "{\"src\":\"" + id + "\",\"dest\":\"" + dest + "\",\"body\":{\"type\":\"" + type + "\"," + fields + "}}");
    }

    private synchronized void handle(Map<String, List<String>> message) {
        String src = message.get("src").get(0);
        String type = message.get("type").get(0);
        if (id == null && !type.equals("init")) {
            return; // a peer's message has overtaken init
        }
        String fields = "";
        switch (type) {
            case "init" -> {
                id = message.get("node_id").get(0);
                message.get("node_ids").forEach(peer -> unacknowledgedByPeer.put(peer, new HashSet<>()));
                unacknowledgedByPeer.remove(id);
            }
            case "broadcast" -> {
                List<String> values = message.get("message");
                seen.addAll(values);
                unacknowledgedByPeer.forEach((peer, unacknowledged) -> {
                    unacknowledged.addAll(values);
                    send(peer, "gossip", "\"messages\":" + values);
                });
            }
            case "gossip" -> {
                seen.addAll(message.get("messages"));
                send(src, "ack", "\"messages\":" + message.get("messages"));
            }
            case "ack" -> message.get("messages").forEach(unacknowledgedByPeer.get(src)::remove);
            case "read" -> fields = ",\"messages\":" + seen;
            default -> { }
        }
        if (message.containsKey("msg_id")) {
            send(src, type + "_ok", "\"in_reply_to\":" + message.get("msg_id").get(0) + fields);
        }
    }

    private synchronized void retry() {
        unacknowledgedByPeer.forEach((peer, values) -> {
            if (!values.isEmpty()) {
                send(peer, "gossip", "\"messages\":" + values);
            }
        });
    }

    public static void main(String[] arguments) throws IOException {
        Main node = new Main();
        ExecutorService handlers = Executors.newFixedThreadPool(2);
        ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
        if (!List.of(arguments).contains("no-retries")) {
            long delay = ThreadLocalRandom.current().nextLong(300, 500);
            timer.scheduleWithFixedDelay(node::retry, delay, delay, TimeUnit.MILLISECONDS);
        }
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            Map<String, List<String>> message = parse(line);
            handlers.execute(() -> node.handle(message));
        }
        timer.shutdown();
        handlers.shutdown();
    }
}
