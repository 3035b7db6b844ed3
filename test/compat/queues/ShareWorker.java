import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Accepts every record of a share group whose topic has the same name, and prints the size of each poll. */
void main(String[] args) {
  Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", args[1]);
  try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
    consumer.subscribe(List.of(args[1]));
    while (!System.out.checkError()) IO.println(consumer.poll(Duration.ofMillis(200)).count());
  }
}
