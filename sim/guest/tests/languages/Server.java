import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.concurrent.Executors;

/** Registers in files, served by a pool of threads. */
public class Server {
    static boolean syncs;

    static void flush(String path) throws IOException {
        try (FileChannel file = FileChannel.open(Path.of(path))) {
            if (syncs) {
                file.force(true);
            }
        }
    }

    static synchronized String perform(String[] words) throws IOException {
        Path key = Path.of(words[1]);
        if (words.length == 2) {
            return Files.exists(key) ? Files.readString(key) : "none";
        }
        Files.writeString(Path.of("new"), words[2]);
        flush("new");
        Files.move(Path.of("new"), key, StandardCopyOption.ATOMIC_MOVE);
        flush(".");
        return "ok";
    }

    static void serve(HttpExchange exchange) throws IOException {
        byte[] body = perform(exchange.getRequestURI().getPath().split("/")).concat("\n").getBytes();
        exchange.sendResponseHeaders(200, body.length);
        exchange.getResponseBody().write(body);
        exchange.close();
    }

    public static void main(String[] arguments) throws IOException {
        syncs = arguments.length == 0;
        // A killed process may have left a rename that is visible but not synced.
        flush(".");
        HttpServer server = HttpServer.create(new InetSocketAddress(8080), 0);
        server.createContext("/", Server::serve);
        server.setExecutor(Executors.newFixedThreadPool(2));
        server.start();
    }
}
