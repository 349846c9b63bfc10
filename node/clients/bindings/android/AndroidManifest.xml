<manifest xmlns:android="http://schemas.android.com/apk/res/android" package="io.timcluster.client">
  <uses-sdk android:minSdkVersion="24" />
  <uses-permission android:name="android.permission.INTERNET" />
</manifest>
