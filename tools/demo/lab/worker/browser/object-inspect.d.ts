declare module 'object-inspect' {
  function objectInspect(value: unknown, options?: { readonly depth?: number }): string;
  export = objectInspect;
}
