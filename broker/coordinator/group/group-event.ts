/** What happened to a group, as the node's log tells it. */
export interface GroupEvent {
  readonly event:
    | 'member-joined'
    | 'member-left'
    | 'member-expired'
    | 'spread-put-off'
    | 'offsets-expired'
    | 'group-deleted';
  readonly group: string;
  readonly members: readonly string[];
  readonly generation: number;
}
