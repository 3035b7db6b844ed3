import protobuf from 'protobufjs';
import { schema } from '../arbitraries.ts';

/** One line for each field, enum value and method of the schema. A later version may only add lines. */
export function schemaLines(parent: protobuf.ReflectionObject = schema): string[] {
  const own = describeMembers(parent).map((member) => `${parent.fullName.slice(1)} ${member}`);
  const nested = parent instanceof protobuf.Namespace ? parent.nestedArray : [];
  return [
    ...(parent.fullName.startsWith('.highwater.') ? own : []),
    ...nested.flatMap((child) => schemaLines(child)),
  ];
}

function describeMembers(parent: protobuf.ReflectionObject): string[] {
  if (parent instanceof protobuf.Enum)
    return Object.entries(parent.values).map(([name, number]) => `${name} = ${number}`);
  if (parent instanceof protobuf.Service) return parent.methodsArray.map(describeMethod);
  return parent instanceof protobuf.Type ? parent.fieldsArray.map(describeField) : [];
}

function describeField(field: protobuf.Field): string {
  const type =
    field instanceof protobuf.MapField ? `map<${field.keyType}, ${field.type}>` : field.type;
  return `${field.repeated ? 'repeated ' : ''}${type} ${field.name} = ${field.id}`;
}

function describeMethod(method: protobuf.Method): string {
  const request = `${method.requestStream ? 'stream ' : ''}${method.requestType}`;
  const response = `${method.responseStream ? 'stream ' : ''}${method.responseType}`;
  return `${method.name}(${request}) returns (${response})`;
}
