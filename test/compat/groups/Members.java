import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

final Set<String> running = ConcurrentHashMap.newKeySet();

/** Consumers that commit in transactions, and report only committed records. See members.ts. */
void main(String[] args) {
  Thread.setDefaultUncaughtExceptionHandler((_, error) -> IO.println("failed " + error));
  for (String line; (line = IO.readln()) != null; ) {
    String[] words = line.split(" ");
    if (words[0].equals("stop")) {
      running.remove(words[1]);
      continue;
    }
    Map<String, Object> config = new HashMap<>(Map.of(
        "bootstrap.servers", args[0], "group.id", args[1],
        "enable.auto.commit", false, "isolation.level", "read_committed"));
    for (int at = 2; at < words.length; at += 2) config.put(words[at], words[at + 1]);
    running.add(words[1]);
    new Thread(() -> consume(words[1], args[1], config)).start();
  }
  System.exit(0);
}

void consume(String name, String topic, Map<String, Object> config) {
  Map<String, Object> producerConfig =
      Map.of("bootstrap.servers", config.get("bootstrap.servers"), "transactional.id", topic + name);
  try (var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer());
      var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
    producer.initTransactions();
    consumer.subscribe(List.of(topic), new Reporter(name));
    while (running.contains(name)) {
      var records = consumer.poll(Duration.ofMillis(100));
      if (records.isEmpty()) continue;
      producer.beginTransaction();
      try {
        producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
      } catch (KafkaException fenced) {
        producer.abortTransaction();
        for (var partition : records.partitions())
          consumer.seek(partition, records.records(partition).getFirst().offset());
        continue;
      }
      producer.commitTransaction();
      for (var record : records) IO.println("record " + name + " " + record.value());
    }
  }
  IO.println("stopped " + name);
}

record Reporter(String name) implements ConsumerRebalanceListener {
  public void onPartitionsAssigned(Collection<TopicPartition> partitions) { report("assigned", partitions); }

  public void onPartitionsRevoked(Collection<TopicPartition> partitions) { report("revoked", partitions); }

  public void onPartitionsLost(Collection<TopicPartition> partitions) { report("lost", partitions); }

  void report(String event, Collection<TopicPartition> partitions) {
    for (var partition : partitions) IO.println(event + " " + name + " " + partition.partition());
  }
}
