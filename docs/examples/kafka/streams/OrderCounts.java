import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.KGroupedStream;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;

/**
 * Counts the records of the topic "orders" by customer (the key) and by item (the value), exactly
 * once. Each argument is a setting of Kafka Streams, as NAME=VALUE.
 */
void main(String[] args) {
  var config = new Properties();
  config.put("application.id", "order-counts");
  config.put("processing.guarantee", "exactly_once_v2");
  config.put("default.key.serde", Serdes.StringSerde.class);
  config.put("default.value.serde", Serdes.StringSerde.class);
  // Writes every new count, instead of only the last one of each transaction.
  config.put("statestore.cache.max.bytes", 0);
  for (String argument : args) {
    String[] setting = argument.split("=", 2);
    config.put(setting[0], setting[1]);
  }

  var builder = new StreamsBuilder();
  KStream<String, String> orders = builder.stream("orders");
  count(orders.groupByKey(), "orders-by-customer");
  count(orders.groupBy((_, item) -> item), "orders-by-item");

  var streams = new KafkaStreams(builder.build(), config);
  streams.setStateListener((state, _) -> IO.println(state));
  Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
  streams.start();
}

/** Keeps the counts in a state store, and writes them to a topic of the same name. */
void count(KGroupedStream<String, String> orders, String name) {
  orders.count(Materialized.as(name)).toStream().mapValues(count -> count.toString()).to(name);
}
