import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.Stores;

/** Writes every count of each value of "words" to "counts", until its input is closed. See streams.test.ts. */
void main(String[] args) throws Exception {
  var config = new Properties();
  config.put("application.id", "count");
  config.put("bootstrap.servers", args[0]);
  config.put("state.dir", args[1]);
  config.put("processing.guarantee", "exactly_once_v2");
  config.put("default.key.serde", Serdes.StringSerde.class);
  config.put("default.value.serde", Serdes.StringSerde.class);
  config.put("statestore.cache.max.bytes", 0);
  config.put("commit.interval.ms", 1_000);
  config.put("repartition.purge.interval.ms", 1_000);
  config.put("producer.transaction.timeout.ms", 60_000);
  config.put("consumer.session.timeout.ms", 15_000);
  var builder = new StreamsBuilder();
  KStream<String, String> words = builder.stream("words");
  words.to("trace");
  words.groupBy((_, word) -> word)
      .count(Materialized.as(Stores.inMemoryKeyValueStore("totals")))
      .toStream()
      .mapValues(count -> count.toString())
      .to("counts");
  try (var streams = new KafkaStreams(builder.build(), config)) {
    streams.start();
    System.in.read();
  }
}
